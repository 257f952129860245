# Gateway and replica in one pod: three pods are the whole cluster.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: Deployment, name: holdfast-gateway}
    patch: "{$patch: delete, apiVersion: apps/v1, kind: Deployment, metadata: {name: holdfast-gateway}}"
  - target: {kind: HorizontalPodAutoscaler}
    patch: "{$patch: delete, apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: holdfast-gateway}}"
  - target: {kind: PodDisruptionBudget, name: holdfast-gateway}
    patch: "{$patch: delete, apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: holdfast-gateway}}"
  - target: {kind: NetworkPolicy, name: holdfast-gateway}
    patch: "{$patch: delete, apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: holdfast-gateway}}"
  - target: {kind: Service, name: holdfast$}
    patch: |
      - op: replace
        path: /spec/selector/app.kubernetes.io~1component
        value: replica
      # Metrics are scraped through the peers Service; remove this port so that no pod is scraped twice.
      - op: remove
        path: /spec/ports/1
  - target: {kind: NetworkPolicy, name: holdfast-replica}
    patch: |
      - op: add
        path: /spec/ingress/-
        value: {ports: [{port: s3, protocol: TCP}]}
  - target: {kind: StatefulSet, name: holdfast}
    patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: holdfast}
      spec:
        template:
          spec:
            containers:
              - name: holdfast
                args: [server]
                ports:
                  - {name: s3, containerPort: 9000, protocol: TCP}
                  - {name: console, containerPort: 9004, protocol: TCP}
                env:
                  - {name: HOLDFAST_ROOT_ACCESS_KEY_FILE, value: /etc/holdfast/secret/root-access-key}
                  - {name: HOLDFAST_ROOT_SECRET_KEY_FILE, value: /etc/holdfast/secret/root-secret-key}
            volumes:
              - name: secret
                secret:
                  items:
                    - {key: cluster-secret, path: cluster-secret}
                    - {key: root-access-key, path: root-access-key}
                    - {key: root-secret-key, path: root-secret-key}
