# One small replica and one gateway, without TLS, on plain Kubernetes. For evaluation only.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - target: {kind: StatefulSet, name: holdfast}
    patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: holdfast}
      spec:
        replicas: 1
        template:
          spec:
            containers:
              - name: holdfast
                env:
                  # Kustomize moves patched variables to the front, and $(…) expands only earlier ones.
                  - {name: POD_NAMESPACE}
                  - {name: HOLDFAST_PEERS, value: "holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003"}
                resources:
                  requests: {cpu: 100m, memory: 128Mi}
                  limits: {memory: 512Mi}
  - target: {kind: StatefulSet, name: holdfast}
    patch: |
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 5Gi
      # Makes the volume writable. Remove it on OpenShift, which assigns the group.
      - op: add
        path: /spec/template/spec/securityContext/fsGroup
        value: 1001
  - target: {kind: Deployment, name: holdfast-gateway}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: holdfast-gateway}
      spec:
        replicas: 1
        template:
          spec:
            containers:
              - name: holdfast
                env:
                  # Kustomize moves patched variables to the front, and $(…) expands only earlier ones.
                  - {name: POD_NAMESPACE}
                  - {name: HOLDFAST_PEERS, value: "holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003"}
                resources:
                  requests: {cpu: 100m, memory: 64Mi}
                  limits: {memory: 256Mi}
  - target: {kind: HorizontalPodAutoscaler}
    patch: |
      $patch: delete
      apiVersion: autoscaling/v2
      kind: HorizontalPodAutoscaler
      metadata: {name: holdfast-gateway}
  - target: {kind: PodDisruptionBudget}
    patch: |
      $patch: delete
      apiVersion: policy/v1
      kind: PodDisruptionBudget
      metadata: {name: any}
