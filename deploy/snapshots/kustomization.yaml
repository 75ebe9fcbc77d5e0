# Gives each replica a volume for snapshots. That requires a StatefulSet in place of the Deployment.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: HorizontalPodAutoscaler, name: shoal}
    patch: |
      - {op: replace, path: /spec/scaleTargetRef/kind, value: StatefulSet}
  - target: {kind: Deployment, name: shoal}
    options: {allowKindChange: true}
    patch: |
      - {op: replace, path: /kind, value: StatefulSet}
      # A StatefulSet replaces one pod at a time, and stops at a pod that doesn't become ready.
      - {op: remove, path: /spec/strategy}
      - {op: remove, path: /spec/template/spec/topologySpreadConstraints/0/matchLabelKeys}
      - {op: add, path: /spec/serviceName, value: shoal-peers}
      # Start all pods together, because each volume has only some of the counts. If you create
      # the StatefulSet again over old volumes, run "kubectl scale" at once, with the former number of
      # replicas. Until a volume's pod runs, the keys on that volume count from zero.
      - {op: add, path: /spec/podManagementPolicy, value: Parallel}
      # Close needs up to 10 s more for the last snapshot.
      - {op: replace, path: /spec/template/spec/terminationGracePeriodSeconds, value: 50}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: SHOAL_SNAPSHOTS, value: /var/lib/shoal}
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: {name: snapshots, mountPath: /var/lib/shoal}
      - op: add
        path: /spec/volumeClaimTemplates
        value:
          - metadata: {name: snapshots}
            spec:
              accessModes: [ReadWriteOnce]
              resources: {requests: {storage: 1Gi}}
