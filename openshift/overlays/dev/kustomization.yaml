# One small replica and one gateway, without TLS. For evaluation only.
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
                  - {name: HOLDFAST_PEERS, value: "holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003"}
                  - {name: HOLDFAST_MEMORY, value: 512Mi}
                resources:
                  requests: {cpu: 100m, memory: 128Mi}
                  limits: {memory: 512Mi}
  - target: {kind: StatefulSet, name: holdfast}
    patch: |
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 5Gi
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
                  - {name: HOLDFAST_PEERS, value: "holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003"}
                  - {name: HOLDFAST_MEMORY, value: 256Mi}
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
