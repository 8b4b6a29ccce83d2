# A temporary pod with kvctl that mounts a claim at /volume, and has the claim's name. Use the image name from statefulset.yaml.
# See "Restore a StatefulSet" in docs/recovery.md.
#
#   sed s/CLAIM/kvd-backups/ deploy/volume-pod.yaml | kubectl create -f -
#   kubectl exec kvd-backups -- ls -l
#   kubectl delete pod kvd-backups
apiVersion: v1
kind: Pod
metadata:
  name: CLAIM
spec:
  restartPolicy: Never
  # As process 1, sleep ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: shell
      image: quorate
      imagePullPolicy: IfNotPresent
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      command: [sleep, infinity]
      workingDir: /volume
      resources:
        requests: { cpu: 250m, memory: 512Mi }
      volumeMounts:
        - { name: volume, mountPath: /volume }
  volumes:
    - name: volume
      persistentVolumeClaim: { claimName: CLAIM }
