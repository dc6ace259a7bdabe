# Three nodes with TLS and automatic failover, for Kubernetes 1.28 or later.
# It needs the image, an etcd and the secret dabbawal-tls. See docs/operations/deploy/containers.md.
apiVersion: v1
kind: Service
metadata:
  name: dabbawal
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a node becomes ready only after it has reached the others
  selector: {app.kubernetes.io/name: dabbawal}
  ports:
    - {name: resp, port: 6400}
    - {name: replication, port: 7400}
    - {name: http, port: 8400}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dabbawal
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: dabbawal}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dabbawal
spec:
  serviceName: dabbawal
  replicas: 3
  podManagementPolicy: Parallel # the nodes wait for each other, so they must start together
  minReadySeconds: 15 # longer than the readiness probe needs to notice a stale follower
  selector:
    matchLabels: {app.kubernetes.io/name: dabbawal}
  template:
    metadata:
      labels: {app.kubernetes.io/name: dabbawal}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity: # a write is safe only if its two copies are on different machines
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: dabbawal}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: dabbawal
          image: dabbawal # replace it with the name and tag in your registry
          env:
            - {name: DABBAWAL_COORDINATOR, value: "etcd://etcd:2379"} # replace it with your etcd's members
            - {name: DABBAWAL_CLUSTER_NAME, value: dabbawal}
            - name: DABBAWAL_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - {name: DABBAWAL_NODE_ID, value: "10$(POD_INDEX)"} # an id cannot be 0
            - {name: DABBAWAL_ADVERTISE, value: "$(DABBAWAL_NAME).dabbawal:7400"}
            - {name: DABBAWAL_CLIENT_ADDRESS, value: "$(DABBAWAL_NAME).dabbawal:6400"}
            - {name: DABBAWAL_PEERS, value: "dabbawal-0.dabbawal:7400,dabbawal-1.dabbawal:7400,dabbawal-2.dabbawal:7400"}
            - {name: DABBAWAL_WAIT_FOR_PEERS, value: "yes"}
            - {name: DABBAWAL_MODE, value: sync}
            - {name: DABBAWAL_AUTO_REJOIN, value: "yes"}
            - {name: DABBAWAL_MAX_STALENESS, value: 10s} # a rolling update waits until a follower has caught up
            - {name: DABBAWAL_TLS_DIR, value: /etc/dabbawal/tls}
          ports:
            - {name: resp, containerPort: 6400}
            - {name: replication, containerPort: 7400}
            - {name: http, containerPort: 8400}
          # The port opens only after the node has got a role and has replayed its log.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/dabbawal}
            - {name: tls, mountPath: /etc/dabbawal/tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: dabbawal-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
