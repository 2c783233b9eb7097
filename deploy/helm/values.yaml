image:
  # Where you have pushed the image that deploy/Dockerfile makes.
  repository: kindred
  # Default: the version that the chart was made for.
  tag: ''
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Nodes that the cluster begins with. The number and the zones cannot change once there are data.
nodes: 3

# Nodes that join the running cluster. They store nothing until you add them, and you must remove them from the cluster before you
# lower this number. See docs/operating/deploying.md.
addedNodes: 0

# Values of the label topology.kubernetes.io/zone among which the nodes are divided evenly. Needed when there are more nodes than
# copies of a key, so that no two copies are in one zone.
zones: []

# How long all other members must have been ready before the controller restarts the next pod.
minReadySeconds: 10

# What kindred.yaml says, but for the members, which the chart writes. See docs/reference/configuration.md.
config:
  cluster:
    id: kindred
    replication: 3
    partitions: 4096

# With the name of a Secret that has tls.crt, tls.key and ca.crt, as cert-manager makes them, all ports speak TLS
# (docs/operating/security.md). For a release "shop" in the namespace "stores" the certificate names *.shop-peers.stores.svc, which are
# the nodes, and shop.stores.svc, which clients use. Further settings of TLS go below config.tls.
tls:
  secret: ''

# Additional environment variables, volumes and mounts for the nodes, in the syntax of a pod spec. A variable overrides both the
# same setting in config and a variable of the same name that the chart or the image sets.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

storage:
  size: 20Gi
  # Default: that of the Kubernetes cluster. It should wait for the first consumer, so that the disk is in the zone of the pod.
  storageClass: ''
  # The volume claim of an added node stays after you remove the node from the cluster, and you must delete it before you add the node
  # again. If false, the controller deletes it, even if the node was declared lost and its disk holds writes that no other node has.
  keepRemoved: true

# A node uses about one core. A limit of CPU time would only make it slower.
resources:
  requests:
    cpu: '1'
    memory: 1Gi
  limits:
    memory: 2Gi

# Lets nodes share a machine. Only for trying out, because a lost machine then takes several copies with it.
shareMachines: false
