---
# Source: holdfast/templates/bootstrap-guard.yaml
# Egress to the Kubernetes API.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-bootstrap
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: bootstrap
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
      app.kubernetes.io/component: bootstrap
  policyTypes: [Ingress, Egress]
  egress:
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
        - {port: 8443, protocol: TCP}
---
# Source: holdfast/templates/services.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
              app.kubernetes.io/instance: holdfast
      ports: [{port: 9003, protocol: TCP}]
    - from:
        - namespaceSelector: {}
      ports: [{port: ops, protocol: TCP}]
    - ports: [{port: 9000, protocol: TCP}]
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
              app.kubernetes.io/instance: holdfast
              app.kubernetes.io/component: replica
      ports: [{port: 9003, protocol: TCP}]
    # DNS. There is no `to`, because no selector matches a node-local resolver (NodeLocal DNSCache). OpenShift's
    # resolver is a pod that listens on 5353.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    - to:
        - namespaceSelector: {}
      ports:
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
---
# Source: holdfast/templates/services.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
      app.kubernetes.io/component: replica
---
# Source: holdfast/templates/bootstrap-guard.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast-bootstrap
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: bootstrap
automountServiceAccountToken: false
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: holdfast/templates/bootstrap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-bootstrap
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: replica
data: {}
---
# Source: holdfast/templates/fit.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-size
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: fit
data:
  rollback-hooks-since: "1"
  replicas: "3"
---
# Source: holdfast/templates/monitoring.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-dashboard
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    grafana_dashboard: "1"
data:
  holdfast.json: |
    {
     "uid": "holdfast",
     "title": "Holdfast",
     "tags": [
      "holdfast",
      "s3"
     ],
     "schemaVersion": 39,
     "version": 1,
     "editable": true,
     "refresh": "30s",
     "time": {
      "from": "now-3h",
      "to": "now"
     },
     "templating": {
      "list": [
       {
        "name": "datasource",
        "type": "datasource",
        "query": "prometheus",
        "current": {},
        "label": "Data source"
       }
      ]
     },
     "panels": [
      {
       "id": 1,
       "type": "row",
       "title": "Overview",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 0
       }
      },
      {
       "id": 2,
       "type": "stat",
       "title": "Health",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 4,
        "x": 0,
        "y": 1
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "mappings": [
          {
           "type": "value",
           "options": {
            "0": {
             "text": "ok",
             "color": "green"
            },
            "1": {
             "text": "degraded",
             "color": "orange"
            },
            "2": {
             "text": "unavailable",
             "color": "red"
            }
           }
          }
         ]
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max(holdfast_cluster_health)",
         "legendFormat": ""
        }
       ],
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        }
       }
      },
      {
       "id": 3,
       "type": "stat",
       "title": "Nodes alive",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 4,
        "x": 4,
        "y": 1
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(max by (node) (holdfast_node_alive))",
         "legendFormat": ""
        }
       ],
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        }
       }
      },
      {
       "id": 4,
       "type": "stat",
       "title": "Requests per second",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 4,
        "x": 8,
        "y": 1
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(rate(holdfast_s3_requests_total[$__rate_interval]))",
         "legendFormat": ""
        }
       ],
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        }
       }
      },
      {
       "id": 5,
       "type": "stat",
       "title": "Error rate",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 4,
        "x": 12,
        "y": 1
       },
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(rate(holdfast_s3_requests_total{code=~\"5..\"}[$__rate_interval])) / sum(rate(holdfast_s3_requests_total[$__rate_interval]))",
         "legendFormat": ""
        }
       ],
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        }
       }
      },
      {
       "id": 6,
       "type": "stat",
       "title": "Lowest free disk space",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 4,
        "x": 16,
        "y": 1
       },
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "min(holdfast_node_disk_free_bytes / holdfast_node_disk_size_bytes)",
         "legendFormat": ""
        }
       ],
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        }
       }
      },
      {
       "id": 7,
       "type": "stat",
       "title": "Missing copies",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 4,
        "x": 20,
        "y": 1
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(max by (node) (holdfast_blob_missing))",
         "legendFormat": ""
        }
       ],
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        }
       }
      },
      {
       "id": 8,
       "type": "row",
       "title": "S3",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 5
       }
      },
      {
       "id": 9,
       "type": "timeseries",
       "title": "Requests by operation",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 12,
        "x": 0,
        "y": 6
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (operation) (rate(holdfast_s3_requests_total[$__rate_interval]))",
         "legendFormat": "{{operation}}"
        }
       ]
      },
      {
       "id": 10,
       "type": "timeseries",
       "title": "Responses by code",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 12,
        "x": 12,
        "y": 6
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (code) (rate(holdfast_s3_requests_total[$__rate_interval]))",
         "legendFormat": "{{code}}"
        }
       ]
      },
      {
       "id": 11,
       "type": "timeseries",
       "title": "Time to first byte",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 12,
        "x": 0,
        "y": 14
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.5, sum by (le, operation) (rate(holdfast_s3_time_to_first_byte_seconds_bucket[$__rate_interval])))",
         "legendFormat": "p50 {{operation}}"
        },
        {
         "refId": "B",
         "expr": "histogram_quantile(0.99, sum by (le, operation) (rate(holdfast_s3_time_to_first_byte_seconds_bucket[$__rate_interval])))",
         "legendFormat": "p99 {{operation}}"
        }
       ]
      },
      {
       "id": 12,
       "type": "timeseries",
       "title": "Duration",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 12,
        "x": 12,
        "y": 14
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.5, sum by (le, operation) (rate(holdfast_s3_request_duration_seconds_bucket[$__rate_interval])))",
         "legendFormat": "p50 {{operation}}"
        },
        {
         "refId": "B",
         "expr": "histogram_quantile(0.99, sum by (le, operation) (rate(holdfast_s3_request_duration_seconds_bucket[$__rate_interval])))",
         "legendFormat": "p99 {{operation}}"
        }
       ]
      },
      {
       "id": 13,
       "type": "timeseries",
       "title": "Bytes",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 22
       },
       "fieldConfig": {
        "defaults": {
         "unit": "Bps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(rate(holdfast_gateway_received_bytes_total[$__rate_interval]))",
         "legendFormat": "in"
        },
        {
         "refId": "B",
         "expr": "sum(rate(holdfast_gateway_sent_bytes_total[$__rate_interval]))",
         "legendFormat": "out"
        }
       ]
      },
      {
       "id": 14,
       "type": "timeseries",
       "title": "Throttled and rejected requests",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 22
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (cause) (rate(holdfast_router_slow_downs_total[$__rate_interval]))",
         "legendFormat": "503 {{cause}}"
        },
        {
         "refId": "B",
         "expr": "sum by (cause) (rate(holdfast_gateway_refusals_total[$__rate_interval]))",
         "legendFormat": "rejected {{cause}}"
        }
       ]
      },
      {
       "id": 15,
       "type": "timeseries",
       "title": "Retries and hedges",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 22
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(rate(holdfast_router_retries_total[$__rate_interval]))",
         "legendFormat": "retries"
        },
        {
         "refId": "B",
         "expr": "sum(rate(holdfast_router_hedges_total[$__rate_interval]))",
         "legendFormat": "hedges"
        },
        {
         "refId": "C",
         "expr": "sum(rate(holdfast_router_unknown_total[$__rate_interval]))",
         "legendFormat": "unknown outcome"
        }
       ]
      },
      {
       "id": 16,
       "type": "timeseries",
       "title": "Connections and requests",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 22
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (instance) (holdfast_gateway_connections)",
         "legendFormat": "connections {{instance}}"
        },
        {
         "refId": "B",
         "expr": "sum by (instance) (holdfast_gateway_requests_in_flight)",
         "legendFormat": "in flight {{instance}}"
        }
       ]
      },
      {
       "id": 54,
       "type": "row",
       "title": "Tenants and busiest buckets",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 30
       }
      },
      {
       "id": 55,
       "type": "timeseries",
       "title": "Requests by tenant",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 31
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (tenant) (rate(holdfast_tenant_requests_total[$__rate_interval])))",
         "legendFormat": "{{tenant}}"
        }
       ]
      },
      {
       "id": 56,
       "type": "timeseries",
       "title": "Traffic by tenant",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 31
       },
       "fieldConfig": {
        "defaults": {
         "unit": "Bps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (tenant) (rate(holdfast_tenant_received_bytes_total[$__rate_interval])))",
         "legendFormat": "{{tenant}} in"
        },
        {
         "refId": "B",
         "expr": "topk(10, sum by (tenant) (rate(holdfast_tenant_sent_bytes_total[$__rate_interval])))",
         "legendFormat": "{{tenant}} out"
        }
       ]
      },
      {
       "id": 57,
       "type": "timeseries",
       "title": "Errors by tenant",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 31
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (tenant) (rate(holdfast_tenant_client_errors_total[$__rate_interval])))",
         "legendFormat": "{{tenant}} 4xx"
        },
        {
         "refId": "B",
         "expr": "topk(10, sum by (tenant) (rate(holdfast_tenant_server_errors_total[$__rate_interval])))",
         "legendFormat": "{{tenant}} 5xx"
        },
        {
         "refId": "C",
         "expr": "topk(10, sum by (tenant) (rate(holdfast_tenant_throttled_total[$__rate_interval])))",
         "legendFormat": "{{tenant}} throttled"
        }
       ]
      },
      {
       "id": 58,
       "type": "timeseries",
       "title": "Stored bytes by tenant",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 31
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, max by (tenant) (holdfast_tenant_stored_bytes))",
         "legendFormat": "{{tenant}}"
        }
       ]
      },
      {
       "id": 59,
       "type": "timeseries",
       "title": "Requests by bucket",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 39
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (bucket) (rate(holdfast_bucket_requests_total[$__rate_interval])))",
         "legendFormat": "{{bucket}}"
        }
       ]
      },
      {
       "id": 60,
       "type": "timeseries",
       "title": "Traffic by bucket",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 39
       },
       "fieldConfig": {
        "defaults": {
         "unit": "Bps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (bucket) (rate(holdfast_bucket_received_bytes_total[$__rate_interval])))",
         "legendFormat": "{{bucket}} in"
        },
        {
         "refId": "B",
         "expr": "topk(10, sum by (bucket) (rate(holdfast_bucket_sent_bytes_total[$__rate_interval])))",
         "legendFormat": "{{bucket}} out"
        }
       ]
      },
      {
       "id": 61,
       "type": "timeseries",
       "title": "Errors by bucket",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 39
       },
       "fieldConfig": {
        "defaults": {
         "unit": "reqps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (bucket) (rate(holdfast_bucket_client_errors_total[$__rate_interval])))",
         "legendFormat": "{{bucket}} 4xx"
        },
        {
         "refId": "B",
         "expr": "topk(10, sum by (bucket) (rate(holdfast_bucket_server_errors_total[$__rate_interval])))",
         "legendFormat": "{{bucket}} 5xx"
        },
        {
         "refId": "C",
         "expr": "topk(10, sum by (bucket) (rate(holdfast_bucket_throttled_total[$__rate_interval])))",
         "legendFormat": "{{bucket}} throttled"
        }
       ]
      },
      {
       "id": 62,
       "type": "timeseries",
       "title": "Usage of the tenants' limits on stored bytes",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 39
       },
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (tenant) (holdfast_tenant_stored_bytes) / max by (tenant) (holdfast_tenant_quota_bytes)",
         "legendFormat": "{{tenant}}"
        }
       ]
      },
      {
       "id": 17,
       "type": "row",
       "title": "Raft and log",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 47
       }
      },
      {
       "id": 18,
       "type": "timeseries",
       "title": "Leaders",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 48
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (node) (max by (group, node) (holdfast_group_leader))",
         "legendFormat": "{{node}}"
        }
       ]
      },
      {
       "id": 19,
       "type": "timeseries",
       "title": "Terms",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 48
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (group) (holdfast_group_term)",
         "legendFormat": "{{group}}"
        }
       ]
      },
      {
       "id": 20,
       "type": "timeseries",
       "title": "Replication lag (entries)",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 48
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (group, node) (holdfast_group_lag_entries)",
         "legendFormat": "{{group}} {{node}}"
        }
       ]
      },
      {
       "id": 21,
       "type": "timeseries",
       "title": "Log sync latency",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 56
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.5, sum by (le, node) (rate(holdfast_log_sync_duration_seconds_bucket[$__rate_interval])))",
         "legendFormat": "p50 {{node}}"
        },
        {
         "refId": "B",
         "expr": "histogram_quantile(0.99, sum by (le, node) (rate(holdfast_log_sync_duration_seconds_bucket[$__rate_interval])))",
         "legendFormat": "p99 {{node}}"
        }
       ]
      },
      {
       "id": 22,
       "type": "timeseries",
       "title": "Log",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 56
       },
       "fieldConfig": {
        "defaults": {
         "unit": "Bps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (node) (rate(holdfast_log_written_bytes_total[$__rate_interval]))",
         "legendFormat": "{{node}}"
        }
       ]
      },
      {
       "id": 23,
       "type": "timeseries",
       "title": "Entries per sync",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 56
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (node) (rate(holdfast_log_entries_total[$__rate_interval])) / sum by (node) (rate(holdfast_log_syncs_total[$__rate_interval]))",
         "legendFormat": "{{node}}"
        }
       ]
      },
      {
       "id": 24,
       "type": "row",
       "title": "Data",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 64
       }
      },
      {
       "id": 25,
       "type": "timeseries",
       "title": "Free disk",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 65
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (node) (holdfast_node_disk_free_bytes)",
         "legendFormat": "{{node}}"
        },
        {
         "refId": "B",
         "expr": "max by (node) (holdfast_node_index_disk_free_bytes)",
         "legendFormat": "{{node}}, index disk"
        }
       ]
      },
      {
       "id": 26,
       "type": "timeseries",
       "title": "Blobs",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 65
       },
       "fieldConfig": {
        "defaults": {
         "unit": "Bps"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (node) (rate(holdfast_blob_written_bytes_total[$__rate_interval]))",
         "legendFormat": "written {{node}}"
        },
        {
         "refId": "B",
         "expr": "sum by (node) (rate(holdfast_blob_read_bytes_total[$__rate_interval]))",
         "legendFormat": "read {{node}}"
        }
       ]
      },
      {
       "id": 27,
       "type": "timeseries",
       "title": "Repair and garbage collection",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 65
       },
       "fieldConfig": {
        "defaults": {
         "unit": "ops"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (node) (rate(holdfast_blob_fetched_total[$__rate_interval]))",
         "legendFormat": "fetched {{node}}"
        },
        {
         "refId": "B",
         "expr": "sum by (node) (rate(holdfast_blob_repaired_total[$__rate_interval]))",
         "legendFormat": "repaired {{node}}"
        },
        {
         "refId": "C",
         "expr": "sum by (node) (rate(holdfast_collect_blobs_total[$__rate_interval]))",
         "legendFormat": "reclaimed {{node}}"
        }
       ]
      },
      {
       "id": 28,
       "type": "timeseries",
       "title": "Corrupt blocks",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 65
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (node) (increase(holdfast_blob_corrupt_blocks_total[$__rate_interval]))",
         "legendFormat": "{{node}}"
        }
       ]
      },
      {
       "id": 34,
       "type": "row",
       "title": "Buckets",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 73
       }
      },
      {
       "id": 35,
       "type": "timeseries",
       "title": "Bytes",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 74
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (bucket) (holdfast_bucket_bytes)",
         "legendFormat": "{{bucket}}"
        }
       ]
      },
      {
       "id": 36,
       "type": "timeseries",
       "title": "Objects and versions",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 74
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (bucket) (holdfast_bucket_objects)",
         "legendFormat": "objects {{bucket}}"
        },
        {
         "refId": "B",
         "expr": "sum by (bucket) (holdfast_bucket_versions)",
         "legendFormat": "versions {{bucket}}"
        }
       ]
      },
      {
       "id": 37,
       "type": "timeseries",
       "title": "Incomplete multipart uploads",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 74
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (bucket) (holdfast_bucket_upload_bytes)",
         "legendFormat": "{{bucket}}"
        }
       ]
      },
      {
       "id": 38,
       "type": "timeseries",
       "title": "Quota usage",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 74
       },
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (bucket) (holdfast_bucket_bytes + on (bucket, node, instance) holdfast_bucket_upload_bytes) / on (bucket) max by (bucket) (holdfast_bucket_quota_bytes)",
         "legendFormat": "bytes {{bucket}}"
        },
        {
         "refId": "B",
         "expr": "sum by (bucket) (holdfast_bucket_objects + on (bucket, node, instance) holdfast_bucket_versions) / on (bucket) max by (bucket) (holdfast_bucket_quota_objects)",
         "legendFormat": "objects {{bucket}}"
        }
       ]
      },
      {
       "id": 39,
       "type": "row",
       "title": "Lifecycle and undelete",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 82
       }
      },
      {
       "id": 40,
       "type": "timeseries",
       "title": "Removed by lifecycle rules",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 83
       },
       "fieldConfig": {
        "defaults": {
         "unit": "ops"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(rate(holdfast_lifecycle_objects_total[$__rate_interval]))",
         "legendFormat": "objects"
        },
        {
         "refId": "B",
         "expr": "sum(rate(holdfast_lifecycle_versions_total[$__rate_interval]))",
         "legendFormat": "versions"
        },
        {
         "refId": "C",
         "expr": "sum(rate(holdfast_lifecycle_markers_total[$__rate_interval]))",
         "legendFormat": "delete markers"
        },
        {
         "refId": "D",
         "expr": "sum(rate(holdfast_lifecycle_uploads_total[$__rate_interval]))",
         "legendFormat": "uploads"
        }
       ]
      },
      {
       "id": 41,
       "type": "timeseries",
       "title": "Restorable bytes",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 83
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (node) (holdfast_undelete_bytes)",
         "legendFormat": "{{node}}"
        }
       ]
      },
      {
       "id": 42,
       "type": "timeseries",
       "title": "Restorable objects",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 83
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (node) (holdfast_undelete_objects)",
         "legendFormat": "{{node}}"
        }
       ]
      },
      {
       "id": 43,
       "type": "row",
       "title": "Scrub, slow disks, certificates",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 91
       }
      },
      {
       "id": 44,
       "type": "timeseries",
       "title": "Problems found by the last scrub",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 92
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (node) (holdfast_scrub_last_corrupt)",
         "legendFormat": "corrupt copies {{node}}"
        },
        {
         "refId": "B",
         "expr": "max by (node) (holdfast_scrub_last_damaged)",
         "legendFormat": "damaged files {{node}}"
        }
       ]
      },
      {
       "id": 45,
       "type": "timeseries",
       "title": "Time since the last scrub",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 92
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "time() - (max by (node) (holdfast_scrub_last_finished_seconds) > 0)",
         "legendFormat": "{{node}}"
        },
        {
         "refId": "B",
         "expr": "0 * (max by (node) (holdfast_scrub_running) == 1)",
         "legendFormat": "running {{node}}"
        }
       ]
      },
      {
       "id": 46,
       "type": "timeseries",
       "title": "Slow disks",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 92
       },
       "fieldConfig": {
        "defaults": {
         "unit": "µs",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (node) (holdfast_disk_slow_microseconds)",
         "legendFormat": "99th percentile {{node}}"
        }
       ]
      },
      {
       "id": 47,
       "type": "timeseries",
       "title": "Leadership transfers due to slow disks",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 92
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (node) (increase(holdfast_disk_slow_handovers_total[$__rate_interval]))",
         "legendFormat": "{{node}}"
        }
       ]
      },
      {
       "id": 48,
       "type": "timeseries",
       "title": "Time until certificate expiry",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 24,
        "x": 0,
        "y": 100
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "min by (instance, purpose) (holdfast_certificate_expiry_timestamp_seconds) - time()",
         "legendFormat": "{{purpose}} {{instance}}"
        }
       ]
      },
      {
       "id": 49,
       "type": "row",
       "title": "Second site and replication",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 108
       }
      },
      {
       "id": 50,
       "type": "timeseries",
       "title": "Site role",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 109
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (role) (holdfast_site_role)",
         "legendFormat": "{{role}}"
        }
       ]
      },
      {
       "id": 51,
       "type": "timeseries",
       "title": "Site lag (RPO)",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 109
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "min(holdfast_site_settings_lag_seconds)",
         "legendFormat": "settings"
        },
        {
         "refId": "B",
         "expr": "min(holdfast_site_objects_lag_seconds)",
         "legendFormat": "objects"
        },
        {
         "refId": "C",
         "expr": "min(holdfast_site_contact_age_seconds)",
         "legendFormat": "since the last contact"
        }
       ]
      },
      {
       "id": 52,
       "type": "timeseries",
       "title": "Buckets of the site",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 109
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max(holdfast_site_paired_buckets)",
         "legendFormat": "paired"
        },
        {
         "refId": "B",
         "expr": "max(holdfast_site_unpaired_buckets)",
         "legendFormat": "unpaired"
        }
       ]
      },
      {
       "id": 53,
       "type": "timeseries",
       "title": "Buckets with the highest lag",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 109
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, min by (bucket) (holdfast_replication_lag_seconds))",
         "legendFormat": "{{bucket}}"
        }
       ]
      },
      {
       "id": 29,
       "type": "row",
       "title": "Processes",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 117
       }
      },
      {
       "id": 30,
       "type": "timeseries",
       "title": "CPU",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 118
       },
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "rate(process_cpu_seconds_total[$__rate_interval]) and on (instance) holdfast_build_info",
         "legendFormat": "{{instance}}"
        }
       ]
      },
      {
       "id": 31,
       "type": "timeseries",
       "title": "Memory",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 118
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "process_resident_memory_bytes and on (instance) holdfast_build_info",
         "legendFormat": "{{instance}}"
        }
       ]
      },
      {
       "id": 32,
       "type": "timeseries",
       "title": "File descriptors",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 118
       },
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "process_open_fds and on (instance) holdfast_build_info",
         "legendFormat": "{{instance}}"
        }
       ]
      },
      {
       "id": 33,
       "type": "timeseries",
       "title": "Index",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 118
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes"
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (node) (holdfast_index_disk_bytes)",
         "legendFormat": "{{node}}"
        }
       ]
      },
      {
       "id": 63,
       "type": "row",
       "title": "Slow nodes and overload",
       "collapsed": false,
       "panels": [],
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 126
       }
      },
      {
       "id": 64,
       "type": "timeseries",
       "title": "Overloaded resources",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 127
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (resource) (holdfast_cluster_overloaded)",
         "legendFormat": "{{resource}}"
        }
       ]
      },
      {
       "id": 65,
       "type": "timeseries",
       "title": "Slow nodes",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 127
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (node, resource) (holdfast_node_slow) > 0",
         "legendFormat": "{{node}} {{resource}}"
        }
       ]
      },
      {
       "id": 66,
       "type": "timeseries",
       "title": "Waits for resources",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 127
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (node, resource) (holdfast_node_wait_seconds)",
         "legendFormat": "{{node}} {{resource}}"
        }
       ]
      },
      {
       "id": 67,
       "type": "timeseries",
       "title": "Delay of new writes",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 127
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (node) (holdfast_node_disk_delay_seconds)",
         "legendFormat": "{{node}}"
        }
       ]
      }
     ]
    }
---
# Source: holdfast/templates/name-guard.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-fixed-name
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: replica
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data: {name: "holdfast"}
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-ca
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
  annotations: {service.beta.openshift.io/inject-cabundle: "true"}
---
# Source: holdfast/templates/bootstrap-guard.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: holdfast-bootstrap
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: bootstrap
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: ["holdfast"], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: ["holdfast-bootstrap"], verbs: [get, patch]}
---
# Source: holdfast/templates/bootstrap-guard.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: holdfast-bootstrap
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: bootstrap
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: holdfast-bootstrap}
subjects:
  # Without a namespace, the subject is in that of the RoleBinding.
  - {kind: ServiceAccount, name: holdfast-bootstrap}
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
  annotations: {service.beta.openshift.io/serving-cert-secret-name: holdfast-peers-tls}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/component: replica
  ports:
    - {name: peers, port: 9003, targetPort: peers, protocol: TCP}
    - {name: ops, port: 9002, targetPort: ops, protocol: TCP}
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    service.beta.openshift.io/serving-cert-secret-name: holdfast-s3-tls
spec:
  selector:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/component: replica
  ports:
    - {name: s3, port: 9000, targetPort: s3, protocol: TCP}
---
# Source: holdfast/templates/bootstrap-guard.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: holdfast-bootstrap
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: bootstrap
spec:
  replicas: 1
  revisionHistoryLimit: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
      app.kubernetes.io/component: bootstrap
  template:
    metadata:
      labels:
        app.kubernetes.io/component: bootstrap
        app.kubernetes.io/instance: holdfast
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
        app.kubernetes.io/version: 0.4.0
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      serviceAccountName: holdfast-bootstrap
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: holdfast
          image: "ghcr.io/holdfast-s3/holdfast:0.4.0"
          imagePullPolicy: IfNotPresent
          args:
            - kubernetes
            - disable-bootstrap
            - --statefulset=holdfast
            - --namespace=$(POD_NAMESPACE)
            - --service-account=/etc/holdfast/kubernetes
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports: []
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: kubernetes, mountPath: /etc/holdfast/kubernetes, readOnly: true}
      volumes:
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
---
# Source: holdfast/templates/replica.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: replica
  annotations: {holdfast.io/chart: "holdfast"}
spec:
  serviceName: holdfast-peers
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 10
  revisionHistoryLimit: 5
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
      app.kubernetes.io/component: replica
  template:
    metadata:
      labels:
        app.kubernetes.io/component: replica
        app.kubernetes.io/instance: holdfast
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
        app.kubernetes.io/version: 0.4.0
    spec:
      serviceAccountName: holdfast
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 3600
      securityContext:
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: replica
                app.kubernetes.io/instance: holdfast
                app.kubernetes.io/name: holdfast
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: replica
            app.kubernetes.io/instance: holdfast
            app.kubernetes.io/name: holdfast
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: holdfast
          image: "ghcr.io/holdfast-s3/holdfast:0.4.0"
          imagePullPolicy: IfNotPresent
          args: [server]
          envFrom:
            - configMapRef: {name: holdfast-started, optional: true}
            - configMapRef: {name: holdfast-bootstrap}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: HOLDFAST_PEERS
              value: holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003
            - name: HOLDFAST_LOG
              value: info
            - name: HOLDFAST_LOG_FORMAT
              value: json
            - name: HOLDFAST_CLUSTER_SECRET_FILE
              value: /etc/holdfast/secret/cluster-secret
            - name: HOLDFAST_OTHER_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  key: other-cluster-secret
                  name: holdfast
                  optional: true
            - name: HOLDFAST_PEER_CERT
              value: /etc/holdfast/peer-tls/tls.crt
            - name: HOLDFAST_PEER_KEY
              value: /etc/holdfast/peer-tls/tls.key
            - name: HOLDFAST_PEER_CA
              value: /etc/holdfast/ca/service-ca.crt
            - name: HOLDFAST_NAME
              value: $(POD_NAME)
            - name: HOLDFAST_PEER_LISTEN
              value: '[::]:9003'
            - name: HOLDFAST_PEER_ADDRESS
              value: $(POD_NAME).holdfast-peers.$(POD_NAMESPACE).svc:9003
            - name: HOLDFAST_DATA
              value: /data
            - name: HOLDFAST_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: HOLDFAST_SHARDS
              value: "4"
            - name: HOLDFAST_REPLICAS
              value: "3"
            - name: HOLDFAST_ROOT_ACCESS_KEY_FILE
              value: /etc/holdfast/secret/root-access-key
            - name: HOLDFAST_ROOT_SECRET_KEY_FILE
              value: /etc/holdfast/secret/root-secret-key
            - name: HOLDFAST_TLS_CERT
              value: /etc/holdfast/tls/tls.crt
            - name: HOLDFAST_TLS_KEY
              value: /etc/holdfast/tls/tls.key
            - name: HOLDFAST_TLS_PLAIN
              value: admin,ops
          ports:
            - {name: peers, containerPort: 9003, protocol: TCP}
            - {name: ops, containerPort: 9002, protocol: TCP}
            - {name: s3, containerPort: 9000, protocol: TCP}
            - {name: console, containerPort: 9004, protocol: TCP}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          startupProbe:
            httpGet: {path: /health/live, port: ops}
            periodSeconds: 2
            failureThreshold: 150
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /health/live, port: ops}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /health/ready, port: ops}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop:
              exec: {command: [/usr/bin/holdfast, cluster, drained, --wait]}
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/holdfast/secret, readOnly: true}
            - {name: peer-tls, mountPath: /etc/holdfast/peer-tls, readOnly: true}
            - {name: ca, mountPath: /etc/holdfast/ca, readOnly: true}
            - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
      volumes:
        - name: secret
          secret:
            secretName: holdfast
            items:
              - {key: cluster-secret, path: cluster-secret}
              - {key: root-access-key, path: root-access-key}
              - {key: root-secret-key, path: root-secret-key}
        - {name: peer-tls, secret: {secretName: holdfast-peers-tls}}
        - {name: ca, configMap: {name: holdfast-ca}}
        - {name: tls, secret: {secretName: holdfast-s3-tls}}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: holdfast
          app.kubernetes.io/instance: holdfast
          app.kubernetes.io/component: replica
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
---
# Source: holdfast/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    team: storage
spec:
  # Prometheus alerting rules for Holdfast. Every alert has a runbook in docs/runbooks.md.
  # Each expression keeps `namespace` and `job`, so that one cluster cannot hide the alerts of another.
  # HoldfastCriticalProblem and HoldfastProblem select the kinds of problem that raise no other alert of their severity.
  groups:
    - name: holdfast
      rules:
        - alert: HoldfastSilent
          expr: absent(holdfast_cluster_health) or max by (namespace, job) (last_over_time(holdfast_build_info[1d])) unless max by (namespace, job) (holdfast_cluster_health)
          for: 2m
          labels: { severity: critical }
          annotations:
            summary: 'No process of a Holdfast cluster is reporting its health.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsilent
        - alert: HoldfastNoGateway
          expr: absent(holdfast_gateway_connections) or max by (namespace, job) (last_over_time(holdfast_gateway_connections[1d])) unless max by (namespace, job) (holdfast_gateway_connections and on (namespace, job, instance) holdfast_cluster_health)
          for: 2m
          labels: { severity: critical }
          annotations:
            summary: 'No gateway of a Holdfast cluster reports that it has reached the cluster, so S3 may be unavailable.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnogateway
        - alert: HoldfastProcessDown
          expr: up == 0 and on (namespace, job, instance) last_over_time(holdfast_build_info[1d])
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: 'Holdfast process {{ $labels.instance }} has not reported metrics for 5 minutes.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastprocessdown
        - alert: HoldfastUnavailable
          expr: max by (namespace, job) (holdfast_cluster_health) >= 2
          for: 30s
          labels: { severity: critical }
          annotations:
            summary: A process of the Holdfast cluster reports that some keys or buckets cannot be written.
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastunavailable
        - alert: HoldfastDegraded
          expr: max by (namespace, job) (holdfast_cluster_health) == 1
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: The Holdfast cluster has been reported as degraded for 15 minutes.
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdegraded
        - alert: HoldfastCriticalProblem
          expr: max by (namespace, job, kind) (holdfast_cluster_problem{kind=~"buckets_held|diverged|log_or_index_damaged|log_or_index_vanished|two_primary_sites|undecryptable"}) == 1
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'The Holdfast cluster has a critical problem ({{ $labels.kind }}). Run `holdfast cluster status`, and do not wipe any disk.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcriticalproblem
        - alert: HoldfastProblem
          expr: max by (namespace, job, kind) (holdfast_cluster_problem{kind=~"deletes_dropped|keys_skipped|objects_skipped|standby_fenced"}) == 1
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: 'The Holdfast cluster has had a problem ({{ $labels.kind }}) for 15 minutes. Run `holdfast cluster status`.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastproblem
        - alert: HoldfastObjectsLost
          expr: max by (namespace, job, group) (holdfast_group_lost_blobs) > 0
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'Objects of shard {{ $labels.group }} are lost, because no node can supply or rebuild their data.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastobjectslost
        - alert: HoldfastObjectsUnreadable
          expr: max by (namespace, job, group) (holdfast_group_unreachable_blobs) > 0
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: 'Objects of shard {{ $labels.group }} cannot be read. A node that does not respond may have their data, so do not wipe any disk.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastobjectsunreadable
        - alert: HoldfastFewCopies
          expr: min by (namespace, job, group) (holdfast_group_copies) < on (namespace, job, group) max by (namespace, job, group) (holdfast_group_copies_wanted)
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: 'Group {{ $labels.group }} has been under-replicated for 10 minutes, with {{ $value }} copies.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastfewcopies
        - alert: HoldfastNoSpareFragment
          expr: min by (namespace, job, group) (holdfast_group_spare_fragments) < 1
          for: 10m
          labels: { severity: critical }
          annotations:
            summary: 'Shard {{ $labels.group }} has had no confirmed spare fragment for 10 minutes. One more lost disk may lose objects.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnosparefragment
        - alert: HoldfastNodeDown
          expr: min by (namespace, job, node) (holdfast_node_alive) == 0
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: 'Node {{ $labels.node }} has been down, or cut off from another process, for 5 minutes.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnodedown
        - alert: HoldfastDiskFailed
          expr: max by (namespace, job, machine, path, node) (holdfast_disk_failed) == 1
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: 'Disk {{ $labels.path }} of machine {{ $labels.machine }} has failed.'
            description: >-
              {{ $node := printf "namespace=%q,job=%q,node=%q" $labels.namespace $labels.job $labels.node -}}
              {{ with printf "holdfast_disk_failure_info{%s}" $node | query }}Cause: {{ first . | label "cause" }}.{{ end }}
              {{- with printf "min(100 * (1 - holdfast_rebuild_remaining_bytes{%s} / (holdfast_rebuild_bytes > 0)))" $node | query }}
              Its data is {{ first . | value | printf "%.0f" }}% rebuilt.{{ end }}
              {{- with printf "max(holdfast_rebuild_expected_end_timestamp_seconds{%s})" $node | query }}
              The rebuild is expected to end at {{ first . | value | humanizeTimestamp }}.{{ end }}
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfailed
        - alert: HoldfastNoLeader
          expr: max by (namespace, job, group) (holdfast_group_has_leader) == 0
          for: 30s
          labels: { severity: critical }
          annotations:
            summary: 'No process that reports metrics sees a Raft leader of group {{ $labels.group }}, which needs one for writes.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnoleader
        - alert: HoldfastTimeInDoubt
          expr: max by (namespace, job) (holdfast_cluster_time_doubt) == 2
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'The clocks of the machines disagree without a majority, so writes are refused.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasttimeindoubt
        - alert: HoldfastClockSkew
          expr: min by (namespace, job, node) (holdfast_node_clock_skew_seconds) > 5
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: 'The clock of node {{ $labels.node }} differs from that of most machines.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastclockskew
        - alert: HoldfastLeaderUnsteady
          expr: max by (namespace, job, group) (increase(holdfast_group_term[15m])) > 5
          labels: { severity: warning }
          annotations:
            summary: 'Group {{ $labels.group }} has had more than five leader elections in 15 minutes.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastleaderunsteady
        - alert: HoldfastReplicaBehind
          expr: max by (namespace, job, group, node) (holdfast_group_lag_entries) > 10000
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: 'Node {{ $labels.node }} is lagging by more than 10,000 entries in group {{ $labels.group }}.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicabehind
        - alert: HoldfastCopiesMissing
          expr: max by (namespace, job, node) (holdfast_blob_missing) > 0
          for: 30m
          labels: { severity: warning }
          annotations:
            summary: 'Node {{ $labels.node }} has been missing copies of objects for 30 minutes.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcopiesmissing
        - alert: HoldfastCorruption
          expr: increase(holdfast_blob_corrupt_blocks_total[1h]) > 0
          labels: { severity: warning }
          annotations:
            summary: 'Node {{ $labels.node }} read corrupt data from its disk.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcorruption
        - alert: HoldfastDamaged
          expr: max by (namespace, job, node) (holdfast_scrub_last_damaged) > 0
          labels: { severity: critical }
          annotations:
            summary: 'The last scrub of node {{ $labels.node }} found damaged log or index files.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdamaged
        - alert: HoldfastScrubSlow
          expr: max by (namespace, job) (holdfast_cluster_problem{kind=~"scrub_slow"}) == 1
          for: 1h
          labels: { severity: info }
          annotations:
            summary: A Holdfast scrub takes longer than its interval.
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastscrubslow
        - alert: HoldfastDiskFilling
          expr: min by (namespace, job, node) (holdfast_node_disk_free_bytes / holdfast_node_disk_size_bytes) < 0.15 or min by (namespace, job, node) (holdfast_node_index_disk_free_bytes / holdfast_node_index_disk_size_bytes) < 0.15
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: 'A disk of node {{ $labels.node }} has less than 15% free space.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfilling
        - alert: HoldfastDiskFull
          expr: max by (namespace, job, node) (holdfast_node_full) == 1 or min by (namespace, job, node) (holdfast_node_disk_free_bytes / holdfast_node_disk_size_bytes) < 0.05 or min by (namespace, job, node) (holdfast_node_index_disk_free_bytes / holdfast_node_index_disk_size_bytes) < 0.05
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'A disk of node {{ $labels.node }} is full or nearly full, so writes may be rejected with 503.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfull
        - alert: HoldfastHistoryFilling
          expr: sum by (namespace, job, bucket) (holdfast_bucket_history_bytes{bucket!=""}) > on (namespace, job) group_left () 0.02 * sum by (namespace, job) (max by (namespace, job, node) (holdfast_node_disk_size_bytes)) and on (namespace, job) min by (namespace, job) (predict_linear(holdfast_node_disk_free_bytes[6h], 86400) / holdfast_node_disk_size_bytes) < 0.2
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: 'The history of bucket {{ $labels.bucket }} holds {{ $value | humanize1024 }}B, and a disk is heading for 80% full within a day.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasthistoryfilling
        - alert: HoldfastNodeSlow
          expr: max by (namespace, job, node, resource) (avg_over_time(holdfast_node_slow[5m])) > 0.5
          for: 3m
          labels: { severity: warning }
          annotations:
            summary: 'Node {{ $labels.node }} is much slower than its peers ({{ $labels.resource }}). Check it for faults, limits and other workloads.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnodeslow
        - alert: HoldfastOverloaded
          expr: max by (namespace, job, resource) (avg_over_time(holdfast_cluster_overloaded[5m])) > 0.5
          for: 3m
          labels: { severity: warning }
          annotations:
            summary: 'The Holdfast cluster is overloaded ({{ $labels.resource }}). Add capacity or reduce the load.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastoverloaded
        - alert: HoldfastSlowDisk
          expr: histogram_quantile(0.99, sum by (namespace, job, le, node) (rate(holdfast_log_sync_duration_seconds_bucket[5m]))) > 0.1 or histogram_quantile(0.5, sum by (namespace, job, le, node) (rate(holdfast_blob_sync_duration_seconds_bucket[5m]))) > 1
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: 'The p99 log sync latency of node {{ $labels.node }} is above 100 ms, or its median blob sync above 1 s.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastslowdisk
        - alert: HoldfastDiskHung
          expr: max by (namespace, job, node) (holdfast_node_disk_hung) == 1
          labels: { severity: warning }
          annotations:
            summary: 'A disk of node {{ $labels.node }} is hung.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskhung
        - alert: HoldfastDiskStalls
          expr: sum by (namespace, job, node) (increase(holdfast_disk_slow_handovers_total[1h])) > 0 or max by (namespace, job, node) (min_over_time(holdfast_disk_slow_microseconds[5m])) > 0
          labels: { severity: warning }
          annotations:
            summary: 'The disk of node {{ $labels.node }} has stalled within the last hour, which moves leaders away or delays requests.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskstalls
        - alert: HoldfastCertificateExpiring
          expr: min by (namespace, job, instance, purpose) (holdfast_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: 'A certificate of {{ $labels.instance }} ({{ $labels.purpose }}) expires in less than 14 days.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcertificateexpiring
        - alert: HoldfastCertificateExpired
          expr: min by (namespace, job, instance, purpose) (holdfast_certificate_expiry_timestamp_seconds) - time() < 86400
          labels: { severity: critical }
          annotations:
            summary: 'A certificate of {{ $labels.instance }} ({{ $labels.purpose }}) has expired, or will within a day.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcertificateexpired
        - alert: HoldfastErrors
          expr: sum by (namespace, job) (rate(holdfast_s3_requests_total{code=~"5.."}[5m])) / sum by (namespace, job) (rate(holdfast_s3_requests_total[5m])) > 0.01
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: More than 1% of S3 requests are failing with a 5xx status.
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasterrors
        - alert: HoldfastMostRequestsFail
          expr: sum by (namespace, job) (rate(holdfast_s3_requests_total{code=~"5.."}[5m])) / sum by (namespace, job) (rate(holdfast_s3_requests_total[5m])) > 0.5
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: More than half of the S3 requests are failing with a 5xx status.
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastmostrequestsfail
        - alert: HoldfastDescriptors
          expr: process_open_fds / process_max_fds > 0.8 and on (namespace, job, instance) holdfast_build_info
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: 'The process {{ $labels.instance }} is running out of file descriptors.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdescriptors
        - alert: HoldfastResourceExhausted
          expr: increase(holdfast_resource_exhausted_total[5m]) > 0
          labels: { severity: warning }
          annotations:
            summary: 'The process {{ $labels.instance }} has run out of {{ $labels.resource }}.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastresourceexhausted
        - alert: HoldfastRemoteFailing
          expr: min by (namespace, job, remote) (holdfast_remote_up) == 0 and sum by (namespace, job, remote) (rate(holdfast_remote_requests_total{result="failed"}[5m])) > 0
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: 'Requests to the remote {{ $labels.remote }} are failing.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastremotefailing
        - alert: HoldfastKmsUnavailable
          expr: holdfast_kms_up == 0
          for: 2m
          labels: { severity: critical }
          annotations:
            summary: 'The gateway {{ $labels.instance }} cannot use the KMS, so requests that need its keys may fail.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastkmsunavailable
        - alert: HoldfastLdapSyncFailing
          expr: max without (instance, pod) (holdfast_ldap_sync_up) == 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: 'LDAP synchronization is failing, so people who have left may keep their access, and others may lose it.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastldapsyncfailing
        - alert: HoldfastLdapUsersRefused
          expr: max by (namespace, job) (holdfast_ldap_valid_until_timestamp_seconds) <= time()
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'No LDAP synchronization has succeeded in time, so directory users are refused unless they sign in again.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastldapusersrefused
        - alert: HoldfastExpiryPaused
          expr: max by (namespace, job) (holdfast_expiry_paused) == 1
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: 'Expiry and history trimming are paused, so deletes may free no space.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastexpirypaused
        - alert: HoldfastMigrationStalled
          expr: max by (namespace, job, bucket) (holdfast_migration_waiting) > 0
          for: 30m
          labels: { severity: warning }
          annotations:
            summary: 'The migration of {{ $labels.bucket }} is not making progress.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastmigrationstalled
        - alert: HoldfastSplitStalled
          expr: (holdfast_split_running == 1 and changes(holdfast_split_rows[5m]) == 0) or increase(holdfast_split_cancelled_total[30m]) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: 'A shard split is not making progress, or was cancelled.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsplitstalled
        - alert: HoldfastEventsLagging
          expr: max by (namespace, job, bucket, reader) (holdfast_feed_lag_seconds{reader!="@replication"}) > 15 * 60
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: 'The target {{ $labels.reader }} of bucket {{ $labels.bucket }} is more than 15 minutes behind.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventslagging
        - alert: HoldfastEventsParked
          expr: max by (namespace, job, bucket, reader) (holdfast_feed_parked_seconds{reader!="@replication"}) >= 3600
          labels: { severity: warning }
          annotations:
            summary: 'The target {{ $labels.reader }} of bucket {{ $labels.bucket }} has had parked events for an hour.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventsparked
        - alert: HoldfastEventBacklogFilling
          expr: max by (namespace, job, group) (holdfast_feed_backlog_bytes / holdfast_feed_limit_bytes) >= 0.5
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: 'Undelivered changes take half of the space that shard {{ $labels.group }} has for them.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventbacklogfilling
        - alert: HoldfastEventsLost
          expr: time() - max by (namespace, job, bucket, reader) (holdfast_feed_gap_timestamp_seconds{reader!="@replication"}) < 3600
          labels: { severity: critical }
          annotations:
            summary: 'The target {{ $labels.reader }} of bucket {{ $labels.bucket }} has lost events.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventslost
        - alert: HoldfastEventsBlockWrites
          expr: max by (namespace, job, bucket) (holdfast_feed_refusing) == 1
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'Bucket {{ $labels.bucket }} refuses writes because a strict target or destination is too far behind.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventsblockwrites
        - alert: HoldfastReplicationLagging
          expr: min by (namespace, job, bucket) (holdfast_replication_lag_seconds) > 15 * 60
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: 'The replication of bucket {{ $labels.bucket }} is more than 15 minutes behind.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationlagging
        - alert: HoldfastReplicationParked
          expr: max by (namespace, job, bucket) (holdfast_feed_parked_seconds{reader="@replication"}) >= 3600
          labels: { severity: warning }
          annotations:
            summary: 'The replication of bucket {{ $labels.bucket }} has had parked changes for an hour.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationparked
        - alert: HoldfastReplicationGap
          expr: time() - max by (namespace, job, bucket) (holdfast_feed_gap_timestamp_seconds{reader="@replication"}) < 3600
          labels: { severity: warning }
          annotations:
            summary: 'The replication of bucket {{ $labels.bucket }} has dropped changes within the last hour. Its destination is incomplete until a pass has ended.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationgap
        - alert: HoldfastReplicationDiffers
          expr: max by (namespace, job, bucket) (holdfast_replication_differences) > 0
          labels: { severity: warning }
          annotations:
            summary: 'A pass has found differences between bucket {{ $labels.bucket }} and its destination.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationdiffers
        - alert: HoldfastTwoPrimaries
          expr: max by (namespace, job, bucket) (holdfast_replication_partner_role{role=~"primary|demoting"}) == 1
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'Bucket {{ $labels.bucket }} and its partner both report that they are the primary.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasttwoprimaries
        - alert: HoldfastStandbySilent
          expr: min by (namespace, job, bucket) (holdfast_replication_contact_age_seconds) > 60 and on (namespace, job, bucket) holdfast_replication_role{role=~"standby|primary"} unless on (namespace, job) min by (namespace, job) (holdfast_site_contact_age_seconds) > 60
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: 'The paired bucket {{ $labels.bucket }} has no contact with its partner.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfaststandbysilent
        - alert: HoldfastBucketFenced
          expr: max by (namespace, job, bucket) (holdfast_replication_role{role="fenced"}) == 1 unless on (namespace, job) holdfast_site_role{role="fenced"}
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'Bucket {{ $labels.bucket }} takes no writes until it is promoted or demoted.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastbucketfenced
        - alert: HoldfastReplicationSuspended
          expr: max by (namespace, job, bucket) (holdfast_replication_role{role="suspended"}) == 1
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: 'The replication of bucket {{ $labels.bucket }} is suspended after a restore or salvage.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationsuspended
        - alert: HoldfastSiteSilent
          expr: min by (namespace, job, partner) (holdfast_site_contact_age_seconds) > 60 unless on (namespace, job, partner) holdfast_site_role{role="fenced"}
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: 'This site has no contact with site {{ $labels.partner }}.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitesilent
        - alert: HoldfastSiteSettingsLagging
          expr: min by (namespace, job, partner) (holdfast_site_settings_lag_seconds) > 60 and on (namespace, job, partner) holdfast_site_role{role="primary"}
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: 'Changes of users, keys or settings have not reached site {{ $labels.partner }}, where revoked keys may still work.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitesettingslagging
        - alert: HoldfastSiteBucketsUnpaired
          expr: max by (namespace, job, partner) (holdfast_site_unpaired_buckets) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: 'Some buckets are neither paired with site {{ $labels.partner }} nor excluded.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitebucketsunpaired
        - alert: HoldfastSiteFailoverNotReady
          expr: max by (namespace, job, partner) (holdfast_site_failover_ready) == 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: 'A failover to site {{ $labels.partner }} would not work, or has not been checked recently.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitefailovernotready
        - alert: HoldfastSiteFenced
          expr: max by (namespace, job, partner) (holdfast_site_role{role="fenced"}) == 1
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: 'This site refuses its users until it is demoted or promoted.'
            runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitefenced
---
# Source: holdfast/templates/services.yaml
apiVersion: route.openshift.io/v1
kind: Route
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    haproxy.router.openshift.io/timeout: 10m
    haproxy.router.openshift.io/balance: leastconn
    haproxy.router.openshift.io/disable_cookies: "true"
spec:
  to: {kind: Service, name: holdfast, weight: 100}
  port: {targetPort: s3}
  tls: {"insecureEdgeTerminationPolicy":"None","termination":"reencrypt"}
  wildcardPolicy: None
---
# Source: holdfast/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    team: storage
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
  endpoints:
    - {port: ops, path: /metrics, scheme: http, interval: 30s, scrapeTimeout: 10s}
---
# Source: holdfast/templates/fit.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast-pre-upgrade
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: fit
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 3600
  # `kubectl apply` neither deletes a hook nor can change a Job.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels:
        app.kubernetes.io/component: fit
        app.kubernetes.io/instance: holdfast
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
        app.kubernetes.io/version: 0.4.0
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - kubernetes
        - drain
        - --statefulset=holdfast
        - --namespace=$(POD_NAMESPACE)
        - --keep=3
        - --size-file=/etc/holdfast/size/replicas
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: HOLDFAST_PEERS
          value: holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003
        - name: HOLDFAST_LOG
          value: info
        - name: HOLDFAST_LOG_FORMAT
          value: json
        - name: HOLDFAST_CLUSTER_SECRET_FILE
          value: /etc/holdfast/secret/cluster-secret
        - name: HOLDFAST_OTHER_CLUSTER_SECRET
          valueFrom:
            secretKeyRef:
              key: other-cluster-secret
              name: holdfast
              optional: true
        - name: HOLDFAST_PEER_CERT
          value: /etc/holdfast/peer-tls/tls.crt
        - name: HOLDFAST_PEER_KEY
          value: /etc/holdfast/peer-tls/tls.key
        - name: HOLDFAST_PEER_CA
          value: /etc/holdfast/ca/service-ca.crt
        - name: HOLDFAST_ROOT_ACCESS_KEY_FILE
          value: /etc/holdfast/secret/root-access-key
        - name: HOLDFAST_ROOT_SECRET_KEY_FILE
          value: /etc/holdfast/secret/root-secret-key
        - name: HOLDFAST_TLS_CERT
          value: /etc/holdfast/tls/tls.crt
        - name: HOLDFAST_TLS_KEY
          value: /etc/holdfast/tls/tls.key
        - name: HOLDFAST_TLS_PLAIN
          value: admin,ops
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        name: fit
        ports: []
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/holdfast/secret
          name: secret
          readOnly: true
        - mountPath: /etc/holdfast/peer-tls
          name: peer-tls
          readOnly: true
        - mountPath: /etc/holdfast/ca
          name: ca
          readOnly: true
        - mountPath: /etc/holdfast/tls
          name: tls
          readOnly: true
        - mountPath: /etc/holdfast/size
          name: release-size
          readOnly: true
      enableServiceLinks: false
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 5
      volumes:
      - name: secret
        secret:
          items:
          - key: cluster-secret
            path: cluster-secret
          - key: root-access-key
            path: root-access-key
          - key: root-secret-key
            path: root-secret-key
          optional: true
          secretName: holdfast
      - name: peer-tls
        secret:
          optional: true
          secretName: holdfast-peers-tls
      - configMap:
          name: holdfast-ca
          optional: true
        name: ca
      - name: tls
        secret:
          optional: true
          secretName: holdfast-s3-tls
      - configMap:
          name: holdfast-size
          optional: true
        name: release-size
---
# Source: holdfast/templates/fit.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast-post-upgrade
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: fit
  annotations:
    helm.sh/hook: post-upgrade
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 3600
  # `kubectl apply` neither deletes a hook nor can change a Job.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels:
        app.kubernetes.io/component: fit
        app.kubernetes.io/instance: holdfast
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
        app.kubernetes.io/version: 0.4.0
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - cluster
        - fit
        - "3"
        - --remove
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        name: fit
        ports: []
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
      enableServiceLinks: false
      initContainers:
      - args:
        - gateway
        - --background=false
        - --s3-listen
        - 127.0.0.1:9000
        - --linger-seconds
        - "0"
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: HOLDFAST_PEERS
          value: holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003
        - name: HOLDFAST_LOG
          value: info
        - name: HOLDFAST_LOG_FORMAT
          value: json
        - name: HOLDFAST_CLUSTER_SECRET_FILE
          value: /etc/holdfast/secret/cluster-secret
        - name: HOLDFAST_OTHER_CLUSTER_SECRET
          valueFrom:
            secretKeyRef:
              key: other-cluster-secret
              name: holdfast
              optional: true
        - name: HOLDFAST_PEER_CERT
          value: /etc/holdfast/peer-tls/tls.crt
        - name: HOLDFAST_PEER_KEY
          value: /etc/holdfast/peer-tls/tls.key
        - name: HOLDFAST_PEER_CA
          value: /etc/holdfast/ca/service-ca.crt
        - name: HOLDFAST_ROOT_ACCESS_KEY_FILE
          value: /etc/holdfast/secret/root-access-key
        - name: HOLDFAST_ROOT_SECRET_KEY_FILE
          value: /etc/holdfast/secret/root-secret-key
        - name: HOLDFAST_TLS_CERT
          value: /etc/holdfast/tls/tls.crt
        - name: HOLDFAST_TLS_KEY
          value: /etc/holdfast/tls/tls.key
        - name: HOLDFAST_TLS_PLAIN
          value: admin,ops
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        name: gateway
        ports:
        - containerPort: 9002
          name: ops
          protocol: TCP
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 128Mi
        restartPolicy: Always
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          exec:
            command:
            - /usr/bin/holdfast
            - bucket
            - list
          failureThreshold: 150
          periodSeconds: 2
          timeoutSeconds: 10
        volumeMounts:
        - mountPath: /etc/holdfast/secret
          name: secret
          readOnly: true
        - mountPath: /etc/holdfast/peer-tls
          name: peer-tls
          readOnly: true
        - mountPath: /etc/holdfast/ca
          name: ca
          readOnly: true
        - mountPath: /etc/holdfast/tls
          name: tls
          readOnly: true
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: holdfast
      volumes:
      - name: secret
        secret:
          items:
          - key: cluster-secret
            path: cluster-secret
          - key: root-access-key
            path: root-access-key
          - key: root-secret-key
            path: root-secret-key
          secretName: holdfast
      - name: peer-tls
        secret:
          secretName: holdfast-peers-tls
      - configMap:
          name: holdfast-ca
        name: ca
      - name: tls
        secret:
          secretName: holdfast-s3-tls
