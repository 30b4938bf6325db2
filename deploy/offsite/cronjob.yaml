# Makes a backup each night, and copies it to a bucket: the steps of offsite.sh in docs/operate/backups.md.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: drumline-offsite
spec:
  schedule: "0 4 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would keep the next one from starting.
      activeDeadlineSeconds: 43200
      template:
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            runAsGroup: 1000
            fsGroup: 1000
            seccompProfile: { type: RuntimeDefault }
          initContainers:
            - name: backup
              image: drumline
              command: ["sh", "-ec"]
              args:
                - |
                  drumline backup create --download /scratch/backup --config /etc/drumline/drumline.yaml --tls-dir /etc/drumline-tls
                  ls /scratch/backup | grep -q '^shard-[1-9]' || { echo "the deployment has no shards" >&2; exit 1; }
                  node -p 'String(require("/scratch/backup/backup.json").deploymentId)' > /scratch/id
                  tar czf /scratch/backup.tgz -C /scratch backup
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: ["ALL"] }
              volumeMounts:
                - { name: scratch, mountPath: /scratch }
                - { name: config, mountPath: /etc/drumline, readOnly: true }
                - { name: tls, mountPath: /etc/drumline-tls, readOnly: true }
          containers:
            - name: copy
              image: rclone/rclone:1.73
              command: ["sh", "-ec"]
              args:
                - |
                  id=$(cat /scratch/id)
                  owner=$(rclone lsf --include 'owner-*' "$BUCKET")
                  if [ "${owner:-owner-$id}" != "owner-$id" ]; then
                    echo "$BUCKET belongs to another deployment: restore first" >&2
                    exit 1
                  fi
                  rclone copyto /scratch/backup.tgz "$BUCKET/$(date -u +%Y-%m-%dT%H-%M-%SZ)_$id.tgz"
                  rclone touch "$BUCKET/owner-$id"
                  rclone delete --min-age 30d --include "*_$id.tgz" "$BUCKET"
              env:
                - { name: BUCKET, value: "offsite:shop-backups" }
                - { name: RCLONE_CONFIG, value: /etc/rclone/rclone.conf }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: ["ALL"] }
              volumeMounts:
                - { name: scratch, mountPath: /scratch, readOnly: true }
                - { name: rclone, mountPath: /etc/rclone, readOnly: true }
          volumes:
            # The node needs room for a backup and its archive.
            - name: scratch
              emptyDir: {}
            - name: config
              configMap: { name: drumline }
            - name: tls
              secret: { secretName: drumline-tls, defaultMode: 0440 }
            - name: rclone
              secret: { secretName: drumline-offsite, defaultMode: 0440 }
