# The chart's defaults: three pods on OpenShift.
{}
