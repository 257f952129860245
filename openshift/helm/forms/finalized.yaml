# Finalizes the upgrade to release 0.4.0, after which it cannot be rolled back.
cluster: {format: 6}
