# A nightly backup of the cluster in statefulset.yaml, on a separate volume. If it fails, the job fails and no older backup is
# deleted. With authentication, set KVCTL_USER=root:password from a secret.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: kvd-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 20Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kvd-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        spec:
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            runAsGroup: 1000
            fsGroup: 1000
          containers:
            - name: backup
              image: quorate
              imagePullPolicy: IfNotPresent
              command: [kvd-backup, /backups]
              env:
                - { name: KVCTL_ENDPOINTS, value: "http://kvd:2379" }
                - { name: KEEP_DAYS, value: "30" }
              volumeMounts:
                - { name: backups, mountPath: /backups }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: kvd-backups }
