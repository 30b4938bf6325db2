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
                  node -p 'require("/scratch/backup/backup.json").origin.join("\n")' > /scratch/origin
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
              image: rclone/rclone:1.76
              command: ["sh", "-ec"]
              args:
                - |
                  cd /scratch
                  id=$(cat id)
                  now=$(date -u +%Y-%m-%dT%H-%M-%SZ)
                  # Exit code 3: the folder does not exist yet.
                  rclone copy --include '{0-,}owner-*' "$BUCKET" owners || [ $? = 3 ]
                  mkdir -p owners
                  for owner in $(ls owners); do
                    [ "${owner#0-}" = "owner-$id" ] && { [ ! -s "owners/$owner" ] || grep -qxFf origin "owners/$owner"; } ||
                      { echo "$BUCKET belongs to another deployment: restore first" >&2; exit 1; }
                  done
                  # Copies before the time "since" are of an earlier keyspace with the same name, or of an earlier owner. They stay.
                  cat owners/* origin 2>/dev/null | grep -E '^(since|keyspace) ' | sort -u > known
                  reused=$(grep ^keyspace known | cut -d' ' -f2 | uniq -d)
                  unowned=$([ -n "$(ls owners)" ] || rclone lsf --include "*_$id.tgz" "$BUCKET") || [ $? = 3 ]
                  [ -z "$reused$unowned" ] || echo "since $now" > known
                  rclone copyto backup.tgz "$BUCKET/${now}_$id.tgz"
                  # Its name sorts before those of the copies, so that the last name is the newest copy.
                  sort -u known origin > marker
                  rclone copyto marker "$BUCKET/0-owner-$id"
                  rclone delete --include "owner-$id" "$BUCKET"
                  rclone lsf --min-age 30d --include "*_$id.tgz" "$BUCKET" | awk -v since="$(sed -n 's/^since //p' known)" '$0 >= since' > old
                  rclone delete --files-from old "$BUCKET"
              env:
                - { name: BUCKET, value: "offsite:shop-backups" }
                - { name: RCLONE_CONFIG, value: /etc/rclone/rclone.conf }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: ["ALL"] }
              volumeMounts:
                - { name: scratch, mountPath: /scratch }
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
