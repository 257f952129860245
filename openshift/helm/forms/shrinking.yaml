# A scale-down: renders the pre-upgrade and post-upgrade Jobs as if the cluster currently had more nodes.
replicas: {fit: always}
