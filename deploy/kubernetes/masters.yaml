apiVersion: v1
kind: Service
metadata:
  name: drumline-master
  labels: { app.kubernetes.io/name: drumline-master }
spec:
  clusterIP: None
  # Required: a pod becomes ready only after its peers have connected to it by name.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: drumline-master }
  ports:
    - { name: raft, port: 7400 }
    - { name: api, port: 7401 }
    - { name: http, port: 7402 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: drumline-master
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: drumline-master }
---
# Health and metrics have no login: only Prometheus and the node of a pod reach them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: drumline-master
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: drumline-master }
  policyTypes: ["Ingress"]
  ingress:
    - ports: [{ port: 7400 }, { port: 7401 }]
    - ports: [{ port: 7402 }]
      from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: { app.kubernetes.io/name: prometheus }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: drumline-master
spec:
  replicas: 3
  serviceName: drumline-master
  # Pods start together, because they need each other for a quorum.
  podManagementPolicy: Parallel
  # A rolling update of parallel pods may stop one while another is down. docs/operate/upgrading.md has a safe loop.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app.kubernetes.io/name: drumline-master }
  template:
    metadata:
      labels: { app.kubernetes.io/name: drumline-master }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "7402" }
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: drumline-master }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: drumline-master }
      containers:
        - name: master
          image: drumline
          args: ["master"]
          envFrom:
            - secretRef: { name: drumline-master }
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: DRUMLINE_CONFIG, value: /etc/drumline/drumline.yaml }
            - { name: DRUMLINE_TLS_CA, value: /etc/drumline-tls/ca.crt }
            - { name: DRUMLINE_TLS_CERT, value: /etc/drumline-tls/tls.crt }
            - { name: DRUMLINE_TLS_KEY, value: /etc/drumline-tls/tls.key }
            - { name: DRUMLINE_NATS_CA, value: /etc/drumline-tls/nats-ca.crt }
            - { name: DRUMLINE_CONTROL_SIGNATURES, value: require }
            - { name: DRUMLINE_DATA, value: /data/master }
            - { name: DRUMLINE_HOST, value: $(POD_NAME).drumline-master }
            # All addresses of the pod, whether it has IPv4, IPv6 or both.
            - { name: DRUMLINE_LISTEN_HOST, value: "::" }
            - { name: DRUMLINE_PORTS, value: "7400" }
          ports:
            - { name: raft, containerPort: 7400 }
            - { name: api, containerPort: 7401 }
            - { name: http, containerPort: 7402 }
          startupProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: { cpu: 250m, memory: 512Mi }
            limits: { memory: 1536Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /etc/drumline, readOnly: true }
            - { name: tls, mountPath: /etc/drumline-tls, readOnly: true }
      volumes:
        - name: config
          configMap: { name: drumline }
        - name: tls
          secret: { secretName: drumline-tls, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests: { storage: 10Gi }
