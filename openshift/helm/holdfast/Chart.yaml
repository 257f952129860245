apiVersion: v2
name: holdfast
description: S3 for Kubernetes and OpenShift that never acknowledges what it could lose
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/holdfast-s3/holdfast
sources: [https://github.com/holdfast-s3/holdfast]
