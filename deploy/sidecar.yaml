# Three nginx pods that share their limits through sidecars, for Kubernetes 1.30 or later.
# See docs/sidecar.md.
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
  # The rate-limiting server block comes from docs/proxies.md.
  nginx.conf: |
    daemon off;
    pid /tmp/nginx.pid;
    events {}
    http {
        access_log off;
        client_body_temp_path /tmp/body;
        proxy_temp_path /tmp/proxy;
        fastcgi_temp_path /tmp/fastcgi;
        uwsgi_temp_path /tmp/uwsgi;
        scgi_temp_path /tmp/scgi;

        # Replace this server with your site.
        server {
            listen 127.0.0.1:3000;
            set_real_ip_from 127.0.0.1;
            real_ip_header X-Forwarded-For;
            absolute_redirect off;
            return 200 "Hello\n";
        }

        upstream shoal {
            server 127.0.0.1:7480;
            keepalive 32;
        }

        map $http_upgrade           $shoal_connection { "" close; default upgrade; }
        map $http_host              $shoal_port       { ~(:\d+)$ $1; }
        map $http_x_forwarded_proto $shoal_proto      { "" $scheme; default $http_x_forwarded_proto; }

        server {
            listen 8080;
            satisfy all;  # or an inherited "satisfy any" would skip the limit
            add_header Retry-After $shoal_retry_after always;

            # Leave size limits, timeouts and error pages to your site, and buffer nothing.
            client_max_body_size 0;
            large_client_header_buffers 4 32k;
            underscores_in_headers on;
            proxy_request_buffering off;
            proxy_buffering off;
            proxy_buffer_size 32k;
            proxy_buffers 4 32k;
            proxy_busy_buffers_size 64k;
            proxy_read_timeout 1d;
            proxy_send_timeout 1d;
            proxy_intercept_errors off;
            proxy_http_version 1.1;

            location / {
                auth_request /_shoal;
                auth_request_set $shoal_status $upstream_status;
                auth_request_set $shoal_retry_after $upstream_http_retry_after;
                error_page 500 = @limited;
                proxy_pass http://127.0.0.1:3000;
                proxy_pass_header Server;
                proxy_set_header Upgrade $http_upgrade;
                proxy_set_header Connection $shoal_connection;
                proxy_set_header Host $host$shoal_port;
                proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
                proxy_set_header X-Forwarded-Proto $shoal_proto;
            }
            location @limited {
                if ($shoal_status = 429) { return 429; }
                return 503;
            }
            location = /_shoal {
                internal;
                proxy_pass http://shoal/auth/api;
                proxy_connect_timeout 15s;
                proxy_read_timeout 15s;
                proxy_next_upstream off;                        # or a request could be charged twice
                proxy_method HEAD;                              # or each denial would close its connection
                proxy_pass_request_body off;
                proxy_set_header Connection "";
                proxy_set_header Content-Length "";             # or a POST would hang
                proxy_set_header Host localhost;
                proxy_set_header X-Forwarded-For $remote_addr;  # or the client could choose its address
                proxy_set_header X-Forwarded-Host $host;
                proxy_set_header X-Forwarded-Method $request_method;
            }
        }
    }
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
# nginx must see the addresses of the clients. With the type LoadBalancer, set externalTrafficPolicy: Local.
# Behind an ingress, configure set_real_ip_from in nginx.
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
      # The sum of preStop, nginx's longest request, and the sidecar's shutdown (16 s).
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: shoal
          image: shoal
          imagePullPolicy: IfNotPresent
          restartPolicy: Always # a native sidecar: it starts before nginx, and stops after it
          # The API stays on loopback, so it needs no token.
          args: [-rules, /etc/shoal/config/rules.yaml, -no-token, -ops, ":7481"]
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
            - {name: ops, containerPort: 7481, protocol: TCP}
          readinessProbe: # the pod gets no requests until its sidecar is ready
            httpGet: {path: /readyz, port: ops}
            periodSeconds: 1
            timeoutSeconds: 15 # an overloaded sidecar is slow, but still decides
          livenessProbe:
            httpGet: {path: /healthz, port: ops}
            initialDelaySeconds: 5
            timeoutSeconds: 15
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/shoal/config, readOnly: true}
            - {name: secret, mountPath: /etc/shoal/secret, readOnly: true}
      containers:
        - name: nginx
          image: nginx:stable
          command: [nginx, -e, stderr, -c, /etc/shoal/config/nginx.conf]
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
          readinessProbe: # a request would take a token
            tcpSocket: {port: http}
            periodSeconds: 1
          lifecycle:
            preStop:
              sleep: {seconds: 5} # until load balancers know that the pod is terminating
          resources:
            requests: {cpu: 100m, memory: 32Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/shoal/config, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: shoal}
        - name: secret
          secret: {secretName: shoal, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
