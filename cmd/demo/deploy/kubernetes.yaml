# The demo's replicas on Kubernetes 1.30 or later. Build the image with the Dockerfile, push the
# image to your registry, and replace the name "shoal-demo" below. Then:
#
#   kubectl create secret generic shoal --from-literal=secret="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply -f cmd/demo/deploy/kubernetes.yaml
#
# The replicas find each other by the headless service shoal-peers. Clients use the service
# shoal, which has only ready replicas.
apiVersion: v1
kind: Service
metadata:
  name: shoal-peers
  labels: {app: shoal}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a replica must find the others before it is ready
  selector: {app: shoal}
  ports:
    - {name: peers, port: 7946, targetPort: peers, protocol: TCP}
    - {name: peers-udp, port: 7946, targetPort: peers-udp, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: shoal
  labels: {app: shoal}
spec:
  selector: {app: shoal}
  ports:
    - {name: http, port: 80, targetPort: http, protocol: TCP}
---
# In a StatefulSet, names outlive a restart. So a restarted replica owns the same keys as before.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal
  labels: {app: shoal}
spec:
  serviceName: shoal-peers
  replicas: 3 # at the start; later the autoscaler decides
  podManagementPolicy: Parallel
  minReadySeconds: 2
  updateStrategy:
    type: RollingUpdate # one replica at a time
  selector:
    matchLabels: {app: shoal}
  template:
    metadata:
      labels: {app: shoal}
    spec:
      automountServiceAccountToken: false
      # The sum of preStop, -linger, the longest request (10 s) and cluster.Node.Close (11 s).
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: shoal}
      containers:
        - name: replica
          image: shoal-demo
          imagePullPolicy: IfNotPresent
          args:
            - replica
            - -name=$(POD_NAME)
            - -cluster=$(POD_NAMESPACE)/shoal # so environments with the same Secret stay apart
            - -http=:8080
            - -bind=:7946
            - -advertise=[$(POD_IP)] # IPv4 or IPv6
            - -seeds=shoal-peers:7946
            - -secret-file=/etc/shoal/secret
            # Behind an ingress, add the networks of the ingress:
            # - -trusted-proxies=10.0.0.0/8
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
            - {name: peers, containerPort: 7946, protocol: TCP}
            - {name: peers-udp, containerPort: 7946, protocol: UDP}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 1
            timeoutSeconds: 1
          livenessProbe: # doesn't depend on other replicas
            httpGet: {path: /healthz, port: http}
            initialDelaySeconds: 5
            periodSeconds: 10
            timeoutSeconds: 5
          lifecycle:
            preStop:
              sleep: {seconds: 5} # until load balancers know that the pod ends
          resources:
            requests: {cpu: 250m, memory: 64Mi}
            limits: {memory: 512Mi} # well above cluster.Config.MaxMemory, 256 MiB
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: secret, mountPath: /etc/shoal, readOnly: true}
      volumes:
        - name: secret
          secret:
            secretName: shoal
            defaultMode: 0440
---
# Two replicas that crash together lose more than two replicas that crash one after the other.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: shoal}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: shoal
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: shoal}
  minReplicas: 3
  maxReplicas: 10
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 70}
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 300
      policies:
        - {type: Pods, value: 1, periodSeconds: 60}
---
# Clients reach the port http. Only replicas reach the port of the replicas.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shoal
spec:
  podSelector:
    matchLabels: {app: shoal}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http, protocol: TCP}
    - from:
        - podSelector:
            matchLabels: {app: shoal}
      ports:
        - {port: peers, protocol: TCP}
        - {port: peers-udp, protocol: UDP}
