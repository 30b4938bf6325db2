apiVersion: v1
kind: Service
metadata:
  name: drumline-nats
  labels: { app.kubernetes.io/name: drumline-nats }
  # Tells Linkerd what appProtocol below tells other service meshes.
  annotations: { config.linkerd.io/opaque-ports: "4222,6222" }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: drumline-nats }
  # NATS speaks first. Without appProtocol, a service mesh waits for the client's first bytes to detect the protocol.
  ports:
    - { name: client, port: 4222, appProtocol: tcp }
    - { name: cluster, port: 6222, appProtocol: tcp }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: drumline-nats
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: drumline-nats }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: drumline-nats
spec:
  replicas: 3
  serviceName: drumline-nats
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: drumline-nats }
  template:
    metadata:
      labels: { app.kubernetes.io/name: drumline-nats }
      annotations: { config.linkerd.io/opaque-ports: "4222,6222" }
    spec:
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: drumline-nats }
      containers:
        - name: nats
          image: nats:2.15-alpine
          args: ["-c", "/etc/nats/cluster.conf"]
          # NATS reads values as configuration: without the inner quotes some passwords are broken numbers.
          env:
            - name: MASTER
              valueFrom: { secretKeyRef: { name: drumline-nats, key: NATS_MASTER_PASSWORD } }
            - name: NODEHOST
              valueFrom: { secretKeyRef: { name: drumline-nats, key: NATS_NODEHOST_PASSWORD } }
            - { name: NATS_MASTER_PASSWORD, value: '"$(MASTER)"' }
            - { name: NATS_NODEHOST_PASSWORD, value: '"$(NODEHOST)"' }
            - name: NATS_SERVER_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NATS_ROUTES
              value: "[nats://drumline-nats-0.drumline-nats:6222, nats://drumline-nats-1.drumline-nats:6222, nats://drumline-nats-2.drumline-nats:6222]"
          ports:
            - { name: client, containerPort: 4222 }
            - { name: cluster, containerPort: 6222 }
          readinessProbe:
            exec: { command: ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8222/healthz"] }
            timeoutSeconds: 5
          livenessProbe:
            exec: { command: ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8222/"] }
            timeoutSeconds: 5
            initialDelaySeconds: 10
          resources:
            requests: { cpu: 100m, memory: 64Mi }
            limits: { memory: 512Mi }
          volumeMounts:
            - { name: config, mountPath: /etc/nats, readOnly: true }
            - { name: tls, mountPath: /etc/drumline-nats, readOnly: true }
      volumes:
        - name: config
          configMap: { name: drumline-nats }
        - name: tls
          secret: { secretName: drumline-nats-tls, defaultMode: 0400 }
