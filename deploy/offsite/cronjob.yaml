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
                  # Exit code 3: the folder does not exist yet.
                  owners=$(rclone lsf --include '{0-,}owner-*' "$BUCKET") || [ $? = 3 ]
                  for owner in $owners; do
                    [ "${owner#0-}" = "owner-$id" ] || { echo "$BUCKET belongs to another deployment: restore first" >&2; exit 1; }
                  done
                  rclone copyto /scratch/backup.tgz "$BUCKET/$(date -u +%Y-%m-%dT%H-%M-%SZ)_$id.tgz"
                  # Its name sorts before those of the copies, so that the last name is the newest copy.
                  rclone touch "$BUCKET/0-owner-$id"
                  rclone delete --include "owner-$id" "$BUCKET"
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
            # The node needs free space for a backup and its archive.
            - name: scratch
              emptyDir: {}
            - name: config
              configMap: { name: drumline }
            - name: tls
              secret: { secretName: drumline-tls, defaultMode: 0440 }
            - name: rclone
              secret: { secretName: drumline-offsite, defaultMode: 0440 }
