# The demo's replicas on Kubernetes 1.30 or later. Build the image with the Dockerfile, push the
# image to your registry, and replace the name "shoal-demo" below. Then:
#
#   kubectl create secret generic shoal --from-literal=secret="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply -f deploy/kubernetes.yaml
#
# Clients use the Service shoal, which has only ready replicas. kustomization.yaml has a variant with
# snapshots on volumes.
#
# The first seed resolves to the addresses of all replicas.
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
    - {name: peers, port: 7946, protocol: TCP}
---
# The second seed. A DNS cache can keep old addresses of shoal-peers, or "no such name", for 30 s. This
# Service has one address that never changes, and routes to any replica.
apiVersion: v1
kind: Service
metadata:
  name: shoal-join
  labels: {app: shoal}
spec:
  publishNotReadyAddresses: true
  selector: {app: shoal}
  ports:
    - {name: peers, port: 7946, protocol: TCP}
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
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shoal
  labels: {app: shoal}
spec:
  # The autoscaler sets the number of replicas, because each "kubectl apply" would reset a number
  # here. If you remove the autoscaler, add "replicas: 3".
  # A new pod that can't reach the other pods, as in an outage of DNS, becomes ready without their counts.
  # This delay keeps the old pods until the new one has found them. Otherwise a deploy would reset all quotas.
  minReadySeconds: 60
  strategy:
    # A pod with a wrong secret never becomes ready, so the deploy stalls and the old pods stay.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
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
          matchLabelKeys: [pod-template-hash] # spread only the pods of one version, not old and new together
      containers:
        - name: replica
          image: shoal-demo
          imagePullPolicy: IfNotPresent
          args:
            - replica
            - -http=:8080
            - -v
            # Behind an ingress, add the networks of the ingress:
            # - -trusted-proxies=10.0.0.0/8
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: SHOAL_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: SHOAL_ZONE # the owner of a key and its standby are on different machines
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # The namespace keeps environments apart, even if they have the same Secret.
            - {name: SHOAL_CLUSTER, value: $(POD_NAMESPACE)/shoal}
            - {name: SHOAL_BIND, value: ":7946"}
            - {name: SHOAL_ADVERTISE, value: "[$(POD_IP)]"} # IPv4 or IPv6
            - {name: SHOAL_SEEDS, value: "shoal-peers:7946,shoal-join:7946"}
            - {name: SHOAL_SECRET_FILE, value: /etc/shoal/secret}
            - {name: SHOAL_MAX_MEMORY, value: 128Mi}
            - {name: GOMEMLIMIT, value: 450MiB} # 90 % of the memory limit
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 1
            timeoutSeconds: 15 # if a slow replica failed its probe, its load would overload the other replicas
          livenessProbe: # doesn't depend on other replicas
            httpGet: {path: /healthz, port: http}
            initialDelaySeconds: 5
            periodSeconds: 10
            timeoutSeconds: 15
          lifecycle:
            preStop:
              sleep: {seconds: 5} # until load balancers know that the pod is terminating
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 512Mi} # twice SHOAL_MAX_MEMORY for the garbage collector, and the rest for the service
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
# When machines are drained, one pod at a time hands its counts over.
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
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: shoal}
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
# Clients can reach the http port. Only replicas can reach Shoal's port; add the labels of jobs
# that join with SHOAL_ASK_ONLY.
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
      ports: # by number, because "kubectl apply" can lose one of two container ports with the same number
        - {port: 7946, protocol: TCP}
        - {port: 7946, protocol: UDP}
