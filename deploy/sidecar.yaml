# Three pods of an application, each behind a sidecar, for Kubernetes 1.30 or later. See docs/sidecar.md.
# Replace the image "shoal" below with that of a release, or with your build of Dockerfile.sidecar. Then:
#
#   kubectl create secret generic shoal --from-literal=secret="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply -f deploy/sidecar.yaml
#
# Clients use the Service shoal. kubernetes.yaml explains the two seeds, and has a disruption budget and a
# network policy to copy.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shoal
data:
  rules.yaml: |
    rules:
      api: 100/day fixed
---
apiVersion: v1
kind: Service
metadata:
  name: shoal-peers
  labels: {app: shoal}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: shoal}
  ports:
    - {name: peers, port: 7946, protocol: TCP}
---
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
# The sidecar must see the addresses of the clients. With the type LoadBalancer, set
# externalTrafficPolicy: Local. Behind an ingress, change the sidecar's -hops to 1.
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
  replicas: 3
  minReadySeconds: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: shoal}
  template:
    metadata:
      labels: {app: shoal}
    spec:
      automountServiceAccountToken: false
      # The sum of preStop and the sidecar's shutdown (16 s), or the application's if that is longer.
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: shoal
          image: shoal
          imagePullPolicy: IfNotPresent
          args:
            - -rules=/etc/shoal/config/rules.yaml
            - -upstream=http://127.0.0.1:3000
            - -proxy=:8080=api
            - -except=/health # anybody can call it without a limit
            - -hops=0
            - -ops=:7481
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: SHOAL_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: SHOAL_ZONE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: SHOAL_CLUSTER, value: $(POD_NAMESPACE)/shoal}
            - {name: SHOAL_BIND, value: ":7946"}
            - {name: SHOAL_ADVERTISE, value: "[$(POD_IP)]"}
            - {name: SHOAL_SEEDS, value: "shoal-peers:7946,shoal-join:7946"}
            - {name: SHOAL_SECRET_FILE, value: /etc/shoal/secret/secret}
            - {name: SHOAL_MAX_MEMORY, value: 64Mi}
            - {name: GOMEMLIMIT, value: 230MiB}
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
            - {name: ops, containerPort: 7481, protocol: TCP}
          readinessProbe: # the pod gets no requests until its sidecar is ready
            httpGet: {path: /readyz, port: ops}
            periodSeconds: 1
            timeoutSeconds: 15 # an overloaded sidecar is slow, but still decides
          livenessProbe:
            httpGet: {path: /healthz, port: ops}
            initialDelaySeconds: 5
            timeoutSeconds: 15
          lifecycle:
            preStop:
              sleep: {seconds: 5} # until load balancers know that the pod is terminating
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 256Mi} # each open connection takes about 55 kB
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/shoal/config, readOnly: true}
            - {name: secret, mountPath: /etc/shoal/secret, readOnly: true}
        # Replace this container with your application. It listens on loopback, so that nobody can
        # bypass the limit. Routes that it reserves for localhost are now public.
        - name: app
          image: busybox:stable
          command:
            - sh
            - -c
            - trap exit TERM; echo Hello >/tmp/index.html; echo ok >/tmp/health; httpd -f -p 127.0.0.1:3000 -h /tmp & wait
          readinessProbe: # through the sidecar, because the kubelet can't reach loopback
            httpGet: {path: /health, port: 8080}
            periodSeconds: 2
            timeoutSeconds: 15
          lifecycle:
            preStop:
              # Stop after the sidecar's preStop and its 5 s of draining. Otherwise clients that keep
              # their connections would get 502.
              sleep: {seconds: 11}
          resources:
            requests: {cpu: 100m, memory: 32Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: shoal}
        - name: secret
          secret: {secretName: shoal, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
