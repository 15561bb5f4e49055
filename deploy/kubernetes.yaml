# Three nodes. Push the image to your registry and name it below. Then, in this folder:
#   mosquitto_passwd -c mqtt-passwords sensor
#   kubectl create secret generic scalebus --from-literal=key="$(openssl rand -hex 32)" --from-literal=data-key="$(openssl rand -hex 32)" \
#     --from-literal=http-users="admin=$(openssl rand -hex 16)" --from-file=mqtt-passwords
#   kubectl create configmap scalebus --from-file=mqtt-acl=mqtt-acl.txt
#   kubectl apply -f kubernetes.yaml
# For devices outside Kubernetes, add a load balancer that leads only to MQTT, and not to the console:
#   kubectl expose service scalebus --name scalebus-devices --type LoadBalancer --port 1883
# The user name of a device is its id; mqtt-acl.txt says which topics it may use. Keep a copy of the Secret: no backup can be restored without its data key.
apiVersion: v1
kind: Service
metadata: { name: scalebus-nodes }
spec:
  clusterIP: None
  # A node is ready only with a majority, so nodes must find each other before they are ready.
  # Operators reach the console through this Service when no node is ready, as with full disks.
  publishNotReadyAddresses: true
  selector: { app: scalebus }
  ports:
    - { name: links, port: 7700, protocol: TCP }
    - { name: gossip, port: 7700, protocol: UDP }
    - { name: http, port: 7780 }
---
apiVersion: v1
kind: Service
metadata: { name: scalebus }
spec:
  selector: { app: scalebus }
  ports:
    - { name: mqtt, port: 1883 }
    - { name: http, port: 7780 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: scalebus }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: scalebus } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: scalebus }
spec:
  serviceName: scalebus-nodes
  replicas: 3
  # No node is ready alone, so a pod must not wait for the one before it.
  podManagementPolicy: Parallel
  minReadySeconds: 15
  selector: { matchLabels: { app: scalebus } }
  template:
    metadata: { labels: { app: scalebus } }
    spec:
      terminationGracePeriodSeconds: 180
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: { runAsNonRoot: true, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch, seccompProfile: { type: RuntimeDefault } }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: scalebus } }
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: scalebus } }
      containers:
        - name: scalebus
          image: registry.example/scalebus:0.5.0
          args: [node, --json]
          env:
            - { name: SCALEBUS_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            # Voters need fixed addresses, and only the name of a pod is fixed.
            - { name: SCALEBUS_ADVERTISE, value: '$(SCALEBUS_NAME).scalebus-nodes:7700' }
            - { name: SCALEBUS_SEEDS, value: 'dns:scalebus-nodes:7700' }
            - name: SCALEBUS_REGISTRY
              value: scalebus-0.scalebus-nodes:7700,scalebus-1.scalebus-nodes:7700,scalebus-2.scalebus-nodes:7700
            - { name: SCALEBUS_KEY, valueFrom: { secretKeyRef: { name: scalebus, key: key } } }
            - name: SCALEBUS_ACCEPTED_KEY
              valueFrom: { secretKeyRef: { name: scalebus, key: accepted-key, optional: true } }
            - { name: SCALEBUS_DATA_KEY, valueFrom: { secretKeyRef: { name: scalebus, key: data-key } } }
            - name: SCALEBUS_EARLIER_DATA_KEYS
              valueFrom: { secretKeyRef: { name: scalebus, key: earlier-data-keys, optional: true } }
            - { name: SCALEBUS_MQTT, value: '0.0.0.0:1883' }
            - { name: SCALEBUS_MQTT_PASSWORDS, value: /run/secrets/scalebus/mqtt-passwords }
            - { name: SCALEBUS_MQTT_ACL, value: /etc/scalebus/mqtt-acl }
            - { name: SCALEBUS_HTTP, value: '0.0.0.0:7780' }
            - { name: SCALEBUS_HTTP_USERS, valueFrom: { secretKeyRef: { name: scalebus, key: http-users } } }
          ports:
            - { name: links, containerPort: 7700, protocol: TCP }
            - { name: gossip, containerPort: 7700, protocol: UDP }
            - { name: mqtt, containerPort: 1883 }
            - { name: http, containerPort: 7780 }
          # Only readiness depends on other nodes. Otherwise the loss of the majority would restart the rest.
          startupProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 2, failureThreshold: 150 }
          livenessProbe: { httpGet: { path: /livez, port: http }, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: http }, periodSeconds: 2, timeoutSeconds: 2 }
          lifecycle:
            # Waits until the node that was restarted before has its replicas in sync, and DNS has its address. SIGTERM follows in any case.
            preStop: { exec: { command: [sh, -c, 'scalebus drain $SCALEBUS_NAME --wait 1m'] } }
          # No CPU limit: a throttled node looks dead to the others.
          resources: { requests: { cpu: '1', memory: 2Gi }, limits: { memory: 2Gi } }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: temporary, mountPath: /tmp }
            - { name: config, mountPath: /etc/scalebus, readOnly: true }
            - { name: secrets, mountPath: /run/secrets/scalebus, readOnly: true }
      volumes:
        - { name: temporary, emptyDir: {} }
        - { name: config, configMap: { name: scalebus } }
        - name: secrets
          secret: { secretName: scalebus, items: [{ key: mqtt-passwords, path: mqtt-passwords }] }
  volumeClaimTemplates:
    # A local disk or a block volume, never a network file system.
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 20Gi } } }
