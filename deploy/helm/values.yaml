image:
  # The repository to which you pushed the image built from deploy/Dockerfile.
  repository: kindred
  # Defaults to the chart's appVersion.
  tag: ''
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of initial nodes. You can't change this number or the zones after the cluster has data.
nodes: 3

# The number of shards in each pod, usually one per core. Raise the resources to match: each shard needs a core and about 700Mi. You
# can't change this number after the cluster has data, but you can move the data to a new release. See docs/operating/kubernetes.md.
shards: 1

# Nodes that join the running cluster. They store nothing until you add them, and you must remove them from the cluster before you
# lower this number. See docs/operating/kubernetes.md.
addedNodes: 0

# The values of the topology.kubernetes.io/zone label across which the nodes are divided evenly. Set this if there are more nodes
# than replicas, so that no two replicas of a key share a zone.
zones: []

# How long all other members must have been ready before the controller restarts the next pod.
minReadySeconds: 10

# The contents of kindred.yaml, except for the members, which the chart generates. See docs/reference/configuration.md.
config:
  cluster:
    id: kindred
    replication: 3
    partitions: 4096
  # To serve the HTTP API and the console on port 7600 of the client service, uncomment these lines. The chart adds the service's DNS
  # names to allowed_hosts, so list only other names, such as the host of an Ingress.
  # http:
  #   api: true
  #   console: true
  #   allowed_hosts: []

# By default, all ports use TLS, and every caller needs a certificate. The chart generates the certificates, and keeps them across
# upgrades. For a release "shop", clients use the Secret shop-client-tls. Other TLS settings go under config.tls.
tls:
  # To use your own certificates, name two Secrets that contain tls.crt, tls.key and ca.crt, such as those from cert-manager. Argo CD
  # and `helm template` need them. For a release "shop" in the namespace "stores", the nodes' certificate must cover
  # *.shop-peers.stores.svc and shop.stores.svc.
  secret: ''
  # A client certificate from the same CA, for the controller and the backup scheduler.
  clientSecret: ''

# Allows plaintext and unauthenticated callers. Without tls.secret and config.tls, it turns TLS off, so that every pod of the Kubernetes
# cluster can read and change all data.
insecure: false

# Additional environment variables, volumes and mounts for the nodes, in the syntax of a pod spec. A variable overrides both the
# same setting in config and a variable of the same name that the chart or the image sets.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

storage:
  # To raise this later, follow "Enlarge the volumes" in docs/operating/kubernetes.md.
  size: 20Gi
  # Defaults to the cluster's default class, and can't change later. The class should set allowVolumeExpansion, and use
  # WaitForFirstConsumer, so that the disk is created in the pod's zone.
  storageClass: ''
  # The volume claim of an added node stays after you remove the node from the cluster, and you must delete it before you add the node
  # again. If false, the controller deletes it, even if the node was declared lost and its disk holds writes that no other node has.
  keepRemoved: true

# Each shard uses about one core. A CPU limit would only slow it down. The node's memory budget is 75% of the memory limit, which must be
# at least 256Mi. To choose the budget yourself, set config.memory.budget_bytes. The caches grow with the data, so raise the request
# to the limit if the pods hold a lot of data. Kubernetes evicts pods that exceed their request first.
resources:
  requests:
    cpu: '1'
    memory: 1Gi
  limits:
    memory: 2Gi

# These values apply to every pod: the nodes, the controller and the backup scheduler. See docs/reference/kubernetes.md.
nodeSelector: {}
tolerations: []
# Adds to the rule that keeps the nodes on separate machines. Pods that run no node get only nodeAffinity.
affinity: {}
priorityClassName: ''
podLabels: {}
podAnnotations: {}
# These two are merged into defaults that meet the restricted Pod Security Standard, with the user and group 10001. An empty string
# removes a default. On OpenShift, which assigns the IDs, use { runAsUser: '', runAsGroup: '', fsGroup: '' }.
podSecurityContext: {}
securityContext: {}

# The backup scheduler runs if you set repo. See docs/operating/backup.md.
backup:
  # s3://BUCKET/PATH, or a folder on a volume that you add below.
  repo: ''
  every: 1h
  keep: 14d
  # A Secret whose entry backup.key is a file from `kindred backup --new-key`. Keep a copy of that file outside of Kubernetes.
  keySecret: ''
  # A service account that your cloud provider maps to a role with access to the repository.
  serviceAccountName: ''
  # Further options of `kindred backup`, such as --local or --no-encryption. After you have restored a backup into a new cluster, add
  # the --take-over=CLUSTER that the scheduler's log suggests. It is safe to leave it here, because it names only the lost cluster.
  extraArgs: []
  # Use these for the AWS_* variables and KINDRED_TOKEN.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  # By default, the pod requests 100m of CPU and 512Mi of memory, and its memory is limited to 1Gi.
  resources: {}

# Lets nodes share a machine. Use this only for testing, because losing one machine then loses several replicas.
shareMachines: false
