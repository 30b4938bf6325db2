apiVersion: v1
kind: Service
metadata:
  name: drumline-nodehost
  labels: { app.kubernetes.io/name: drumline-nodehost }
spec:
  clusterIP: None
  # Required: a pod becomes ready only after its peers have connected to it by name.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: drumline-nodehost }
  ports:
    - { name: raft, port: 7500 }
    - { name: api, port: 7501 }
    - { name: http, port: 7502 }
---
# Objects over HTTPS. Any host that is ready answers for all objects.
apiVersion: v1
kind: Service
metadata:
  name: drumline-objects
spec:
  selector: { app.kubernetes.io/name: drumline-nodehost }
  ports:
    - { name: objects, port: 443, targetPort: objects }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: drumline-nodehost
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: drumline-nodehost }
---
# Health and metrics have no login: only Prometheus and the node of a pod reach them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: drumline-nodehost
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: drumline-nodehost }
  policyTypes: ["Ingress"]
  ingress:
    # With DRUMLINE_INSTANCES also 7510 and 7511 for the second host, 7520 and 7521 for the third, and so on.
    - ports: [{ port: 7500 }, { port: 7501 }, { port: 8080 }]
    - ports: [{ port: 7502 }]
      from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: { app.kubernetes.io/name: prometheus }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: drumline-nodehost
spec:
  # Each host needs a node of its own.
  replicas: 4
  serviceName: drumline-nodehost
  # Pods start together, because they need each other for a quorum.
  podManagementPolicy: Parallel
  # Without the feature gate MaxUnavailableStatefulSet, a rolling update of parallel pods may stop one while another is
  # down. docs/operate/upgrading.md has a safe loop.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app.kubernetes.io/name: drumline-nodehost }
  template:
    metadata:
      labels: { app.kubernetes.io/name: drumline-nodehost }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "7502" }
    spec:
      enableServiceLinks: false
      # The pause of preStop counts too.
      terminationGracePeriodSeconds: 40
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
                matchLabels: { app.kubernetes.io/name: drumline-nodehost }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: drumline-nodehost }
      containers:
        - name: nodehost
          # With an application, the image of the target app, which sets DRUMLINE_APPS.
          image: drumline
          args: ["nodehost"]
          envFrom:
            - secretRef: { name: drumline-nodehost }
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            # Kubernetes 1.35 and later copy this label from the node to the pod. An empty zone counts as none.
            - name: ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - { name: DRUMLINE_LABELS, value: "machine=$(NODE_NAME),zone=$(ZONE)" }
            - { name: DRUMLINE_CONFIG, value: /etc/drumline/drumline.yaml }
            - { name: DRUMLINE_TLS_CA, value: /etc/drumline-tls/ca.crt }
            - { name: DRUMLINE_TLS_CERT, value: /etc/drumline-tls/tls.crt }
            - { name: DRUMLINE_TLS_KEY, value: /etc/drumline-tls/tls.key }
            - { name: DRUMLINE_NATS_CA, value: /etc/drumline-tls/nats-ca.crt }
            - { name: DRUMLINE_CONTROL_SIGNATURES, value: require }
            - { name: DRUMLINE_DATA, value: /data/nodehost }
            - { name: DRUMLINE_HOST, value: $(POD_NAME).drumline-nodehost }
            # All addresses of the pod, whether it has IPv4, IPv6 or both.
            - { name: DRUMLINE_LISTEN_HOST, value: "::" }
            - { name: DRUMLINE_PORTS, value: "7500" }
            - { name: DRUMLINE_OBJECTS_PORT, value: "8080" }
            # A host uses one core. To run more hosts, set DRUMLINE_INSTANCES to a number, and multiply the resources below
            # by it. Avoid "auto" without a CPU limit, because it then counts the cores of the whole node.
          ports:
            - { name: raft, containerPort: 7500 }
            - { name: api, containerPort: 7501 }
            - { name: http, containerPort: 7502 }
            - { name: objects, containerPort: 8080 }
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
          # Nodes keep sending connections of drumline-objects to a pod for a moment after it was told to end.
          lifecycle:
            preStop:
              exec: { command: ["sleep", "10"] }
          resources:
            requests: { cpu: "1", memory: 1Gi }
            limits: { memory: 4Gi }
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
          requests: { storage: 100Gi }
