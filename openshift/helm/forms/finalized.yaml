# Finalizes the upgrade to release 0.3.0, after which it cannot be rolled back.
cluster: {format: 5}
