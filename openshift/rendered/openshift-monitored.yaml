apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
rules:
- apiGroups:
  - apps
  resourceNames:
  - holdfast
  resources:
  - statefulsets
  verbs:
  - get
- apiGroups:
  - ""
  resourceNames:
  - holdfast-bootstrap
  resources:
  - configmaps
  verbs:
  - get
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: holdfast-bootstrap
subjects:
- kind: ServiceAccount
  name: holdfast-bootstrap
---
apiVersion: v1
data:
  HOLDFAST_LOG: info
  HOLDFAST_LOG_FORMAT: json
  HOLDFAST_REPLICAS: "3"
  HOLDFAST_SHARDS: "4"
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
---
apiVersion: v1
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
---
apiVersion: v1
kind: ConfigMap
metadata:
  annotations:
    service.beta.openshift.io/inject-cabundle: "true"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-ca
---
apiVersion: v1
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
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    grafana_dashboard: "1"
  name: holdfast-dashboard
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    service.beta.openshift.io/serving-cert-secret-name: holdfast-s3-tls
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  ports:
  - name: s3
    port: 9000
    protocol: TCP
    targetPort: s3
  selector:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    service.beta.openshift.io/serving-cert-secret-name: holdfast-peers-tls
  labels:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-peers
spec:
  clusterIP: None
  ports:
  - name: peers
    port: 9003
    protocol: TCP
    targetPort: peers
  - name: ops
    port: 9002
    protocol: TCP
    targetPort: ops
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
spec:
  replicas: 1
  revisionHistoryLimit: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: bootstrap
      app.kubernetes.io/name: holdfast
  template:
    metadata:
      labels:
        app.kubernetes.io/component: bootstrap
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - kubernetes
        - disable-bootstrap
        - --statefulset=holdfast
        - --namespace=$(POD_NAMESPACE)
        - --service-account=/etc/holdfast/kubernetes
        env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        name: holdfast
        ports: []
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/holdfast/kubernetes
          name: kubernetes
          readOnly: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: holdfast-bootstrap
      terminationGracePeriodSeconds: 1
      volumes:
      - name: kubernetes
        projected:
          sources:
          - serviceAccountToken:
              expirationSeconds: 3600
              path: token
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: kube-root-ca.crt
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  revisionHistoryLimit: 5
  selector:
    matchLabels:
      app.kubernetes.io/component: replica
      app.kubernetes.io/name: holdfast
  serviceName: holdfast-peers
  template:
    metadata:
      labels:
        app.kubernetes.io/component: replica
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: replica
                app.kubernetes.io/name: holdfast
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - args:
        - server
        env:
        - name: HOLDFAST_TLS_CERT
          value: /etc/holdfast/tls/tls.crt
        - name: HOLDFAST_TLS_KEY
          value: /etc/holdfast/tls/tls.key
        - name: HOLDFAST_TLS_PLAIN
          value: admin,ops
        - name: HOLDFAST_ROOT_ACCESS_KEY_FILE
          value: /etc/holdfast/secret/root-access-key
        - name: HOLDFAST_ROOT_SECRET_KEY_FILE
          value: /etc/holdfast/secret/root-secret-key
        - name: HOLDFAST_PEER_CERT
          value: /etc/holdfast/peer-tls/tls.crt
        - name: HOLDFAST_PEER_KEY
          value: /etc/holdfast/peer-tls/tls.key
        - name: HOLDFAST_PEER_CA
          value: /etc/holdfast/ca/service-ca.crt
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: HOLDFAST_NAME
          value: $(POD_NAME)
        - name: HOLDFAST_PEERS
          value: holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003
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
        - name: HOLDFAST_CLUSTER_SECRET_FILE
          value: /etc/holdfast/secret/cluster-secret
        - name: HOLDFAST_OTHER_CLUSTER_SECRET
          valueFrom:
            secretKeyRef:
              key: other-cluster-secret
              name: holdfast
              optional: true
        envFrom:
        - configMapRef:
            name: holdfast-bootstrap
        - configMapRef:
            name: holdfast
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            exec:
              command:
              - /usr/bin/holdfast
              - cluster
              - drained
              - --wait
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health/live
            port: ops
          periodSeconds: 10
          terminationGracePeriodSeconds: 30
          timeoutSeconds: 10
        name: holdfast
        ports:
        - containerPort: 9000
          name: s3
          protocol: TCP
        - containerPort: 9004
          name: console
          protocol: TCP
        - containerPort: 9003
          name: peers
          protocol: TCP
        - containerPort: 9002
          name: ops
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /health/ready
            port: ops
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: 500m
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 150
          httpGet:
            path: /health/live
            port: ops
          periodSeconds: 2
          terminationGracePeriodSeconds: 30
        volumeMounts:
        - mountPath: /etc/holdfast/tls
          name: tls
          readOnly: true
        - mountPath: /etc/holdfast/peer-tls
          name: peer-tls
          readOnly: true
        - mountPath: /etc/holdfast/ca
          name: ca
          readOnly: true
        - mountPath: /data
          name: data
        - mountPath: /etc/holdfast/secret
          name: secret
          readOnly: true
      enableServiceLinks: false
      securityContext:
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: holdfast
      terminationGracePeriodSeconds: 3600
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: replica
            app.kubernetes.io/name: holdfast
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: tls
        secret:
          secretName: holdfast-s3-tls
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
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/component: replica
        app.kubernetes.io/name: holdfast
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 100Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: replica
      app.kubernetes.io/name: holdfast
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  groups:
  - name: holdfast
    rules:
    - alert: HoldfastSilent
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsilent
        summary: No process of a Holdfast cluster is reporting its health.
      expr: absent(holdfast_cluster_health) or max by (namespace, job) (last_over_time(holdfast_build_info[1d]))
        unless max by (namespace, job) (holdfast_cluster_health)
      for: 2m
      labels:
        severity: critical
    - alert: HoldfastNoGateway
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnogateway
        summary: No gateway of a Holdfast cluster reports that it has reached the
          cluster, so S3 may be unavailable.
      expr: absent(holdfast_gateway_connections) or max by (namespace, job) (last_over_time(holdfast_gateway_connections[1d]))
        unless max by (namespace, job) (holdfast_gateway_connections and on (namespace,
        job, instance) holdfast_cluster_health)
      for: 2m
      labels:
        severity: critical
    - alert: HoldfastProcessDown
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastprocessdown
        summary: Holdfast process {{ $labels.instance }} has not reported metrics
          for 5 minutes.
      expr: up == 0 and on (namespace, job, instance) last_over_time(holdfast_build_info[1d])
      for: 5m
      labels:
        severity: warning
    - alert: HoldfastUnavailable
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastunavailable
        summary: A process of the Holdfast cluster reports that some keys or buckets
          cannot be written.
      expr: max by (namespace, job) (holdfast_cluster_health) >= 2
      for: 30s
      labels:
        severity: critical
    - alert: HoldfastDegraded
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdegraded
        summary: The Holdfast cluster has been reported as degraded for 15 minutes.
      expr: max by (namespace, job) (holdfast_cluster_health) == 1
      for: 15m
      labels:
        severity: warning
    - alert: HoldfastCriticalProblem
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcriticalproblem
        summary: The Holdfast cluster has a critical problem ({{ $labels.kind }}).
          Run `holdfast cluster status`, and do not wipe any disk.
      expr: max by (namespace, job, kind) (holdfast_cluster_problem{kind=~"buckets_held|diverged|log_or_index_damaged|log_or_index_vanished|two_primary_sites|undecryptable"})
        == 1
      for: 1m
      labels:
        severity: critical
    - alert: HoldfastProblem
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastproblem
        summary: The Holdfast cluster has had a problem ({{ $labels.kind }}) for 15
          minutes. Run `holdfast cluster status`.
      expr: max by (namespace, job, kind) (holdfast_cluster_problem{kind=~"deletes_dropped|keys_skipped|objects_skipped|standby_fenced"})
        == 1
      for: 15m
      labels:
        severity: warning
    - alert: HoldfastObjectsLost
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastobjectslost
        summary: Objects of shard {{ $labels.group }} are lost, because no node can
          supply or rebuild their data.
      expr: max by (namespace, job, group) (holdfast_group_lost_blobs) > 0
      for: 1m
      labels:
        severity: critical
    - alert: HoldfastObjectsUnreadable
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastobjectsunreadable
        summary: Objects of shard {{ $labels.group }} cannot be read. A node that
          does not respond may have their data, so do not wipe any disk.
      expr: max by (namespace, job, group) (holdfast_group_unreachable_blobs) > 0
      for: 5m
      labels:
        severity: critical
    - alert: HoldfastFewCopies
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastfewcopies
        summary: Group {{ $labels.group }} has been under-replicated for 10 minutes,
          with {{ $value }} copies.
      expr: min by (namespace, job, group) (holdfast_group_copies) < on (namespace,
        job, group) max by (namespace, job, group) (holdfast_group_copies_wanted)
      for: 10m
      labels:
        severity: warning
    - alert: HoldfastNoSpareFragment
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnosparefragment
        summary: Shard {{ $labels.group }} has had no confirmed spare fragment for
          10 minutes. One more lost disk may lose objects.
      expr: min by (namespace, job, group) (holdfast_group_spare_fragments) < 1
      for: 10m
      labels:
        severity: critical
    - alert: HoldfastNodeDown
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnodedown
        summary: Node {{ $labels.node }} has been down, or cut off from another process,
          for 5 minutes.
      expr: min by (namespace, job, node) (holdfast_node_alive) == 0
      for: 5m
      labels:
        severity: warning
    - alert: HoldfastDiskFailed
      annotations:
        description: '{{ $node := printf "namespace=%q,job=%q,node=%q" $labels.namespace
          $labels.job $labels.node -}} {{ with printf "holdfast_disk_failure_info{%s}"
          $node | query }}Cause: {{ first . | label "cause" }}.{{ end }} {{- with
          printf "min(100 * (1 - holdfast_rebuild_remaining_bytes{%s} / (holdfast_rebuild_bytes
          > 0)))" $node | query }} Its data is {{ first . | value | printf "%.0f"
          }}% rebuilt.{{ end }} {{- with printf "max(holdfast_rebuild_expected_end_timestamp_seconds{%s})"
          $node | query }} The rebuild is expected to end at {{ first . | value |
          humanizeTimestamp }}.{{ end }}'
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfailed
        summary: Disk {{ $labels.path }} of machine {{ $labels.machine }} has failed.
      expr: max by (namespace, job, machine, path, node) (holdfast_disk_failed) ==
        1
      for: 1m
      labels:
        severity: warning
    - alert: HoldfastNoLeader
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnoleader
        summary: No process that reports metrics sees a Raft leader of group {{ $labels.group
          }}, which needs one for writes.
      expr: max by (namespace, job, group) (holdfast_group_has_leader) == 0
      for: 30s
      labels:
        severity: critical
    - alert: HoldfastTimeInDoubt
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasttimeindoubt
        summary: The clocks of the machines disagree without a majority, so writes
          are refused.
      expr: max by (namespace, job) (holdfast_cluster_time_doubt) == 2
      for: 1m
      labels:
        severity: critical
    - alert: HoldfastClockSkew
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastclockskew
        summary: The clock of node {{ $labels.node }} differs from that of most machines.
      expr: min by (namespace, job, node) (holdfast_node_clock_skew_seconds) > 5
      for: 5m
      labels:
        severity: warning
    - alert: HoldfastLeaderUnsteady
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastleaderunsteady
        summary: Group {{ $labels.group }} has had more than five leader elections
          in 15 minutes.
      expr: max by (namespace, job, group) (increase(holdfast_group_term[15m])) >
        5
      labels:
        severity: warning
    - alert: HoldfastReplicaBehind
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicabehind
        summary: Node {{ $labels.node }} is lagging by more than 10,000 entries in
          group {{ $labels.group }}.
      expr: max by (namespace, job, group, node) (holdfast_group_lag_entries) > 10000
      for: 10m
      labels:
        severity: warning
    - alert: HoldfastCopiesMissing
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcopiesmissing
        summary: Node {{ $labels.node }} has been missing copies of objects for 30
          minutes.
      expr: max by (namespace, job, node) (holdfast_blob_missing) > 0
      for: 30m
      labels:
        severity: warning
    - alert: HoldfastCorruption
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcorruption
        summary: Node {{ $labels.node }} read corrupt data from its disk.
      expr: increase(holdfast_blob_corrupt_blocks_total[1h]) > 0
      labels:
        severity: warning
    - alert: HoldfastDamaged
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdamaged
        summary: The last scrub of node {{ $labels.node }} found damaged log or index
          files.
      expr: max by (namespace, job, node) (holdfast_scrub_last_damaged) > 0
      labels:
        severity: critical
    - alert: HoldfastScrubSlow
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastscrubslow
        summary: A Holdfast scrub takes longer than its interval.
      expr: max by (namespace, job) (holdfast_cluster_problem{kind=~"scrub_slow"})
        == 1
      for: 1h
      labels:
        severity: info
    - alert: HoldfastDiskFilling
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfilling
        summary: A disk of node {{ $labels.node }} has less than 15% free space.
      expr: min by (namespace, job, node) (holdfast_node_disk_free_bytes / holdfast_node_disk_size_bytes)
        < 0.15 or min by (namespace, job, node) (holdfast_node_index_disk_free_bytes
        / holdfast_node_index_disk_size_bytes) < 0.15
      for: 10m
      labels:
        severity: warning
    - alert: HoldfastDiskFull
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfull
        summary: A disk of node {{ $labels.node }} is full or nearly full, so writes
          may be rejected with 503.
      expr: max by (namespace, job, node) (holdfast_node_full) == 1 or min by (namespace,
        job, node) (holdfast_node_disk_free_bytes / holdfast_node_disk_size_bytes)
        < 0.05 or min by (namespace, job, node) (holdfast_node_index_disk_free_bytes
        / holdfast_node_index_disk_size_bytes) < 0.05
      for: 1m
      labels:
        severity: critical
    - alert: HoldfastHistoryFilling
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasthistoryfilling
        summary: The history of bucket {{ $labels.bucket }} holds {{ $value | humanize1024
          }}B, and a disk is heading for 80% full within a day.
      expr: sum by (namespace, job, bucket) (holdfast_bucket_history_bytes{bucket!=""})
        > on (namespace, job) group_left () 0.02 * sum by (namespace, job) (max by
        (namespace, job, node) (holdfast_node_disk_size_bytes)) and on (namespace,
        job) min by (namespace, job) (predict_linear(holdfast_node_disk_free_bytes[6h],
        86400) / holdfast_node_disk_size_bytes) < 0.2
      for: 1h
      labels:
        severity: warning
    - alert: HoldfastNodeSlow
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnodeslow
        summary: Node {{ $labels.node }} is much slower than its peers ({{ $labels.resource
          }}). Check it for faults, limits and other workloads.
      expr: max by (namespace, job, node, resource) (avg_over_time(holdfast_node_slow[5m]))
        > 0.5
      for: 3m
      labels:
        severity: warning
    - alert: HoldfastOverloaded
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastoverloaded
        summary: The Holdfast cluster is overloaded ({{ $labels.resource }}). Add
          capacity or reduce the load.
      expr: max by (namespace, job, resource) (avg_over_time(holdfast_cluster_overloaded[5m]))
        > 0.5
      for: 3m
      labels:
        severity: warning
    - alert: HoldfastSlowDisk
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastslowdisk
        summary: The p99 log sync latency of node {{ $labels.node }} is above 100
          ms, or its median blob sync above 1 s.
      expr: histogram_quantile(0.99, sum by (namespace, job, le, node) (rate(holdfast_log_sync_duration_seconds_bucket[5m])))
        > 0.1 or histogram_quantile(0.5, sum by (namespace, job, le, node) (rate(holdfast_blob_sync_duration_seconds_bucket[5m])))
        > 1
      for: 10m
      labels:
        severity: warning
    - alert: HoldfastDiskHung
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskhung
        summary: A disk of node {{ $labels.node }} is hung.
      expr: max by (namespace, job, node) (holdfast_node_disk_hung) == 1
      labels:
        severity: warning
    - alert: HoldfastDiskStalls
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskstalls
        summary: The disk of node {{ $labels.node }} has stalled within the last hour,
          which moves leaders away or delays requests.
      expr: sum by (namespace, job, node) (increase(holdfast_disk_slow_handovers_total[1h]))
        > 0 or max by (namespace, job, node) (min_over_time(holdfast_disk_slow_microseconds[5m]))
        > 0
      labels:
        severity: warning
    - alert: HoldfastCertificateExpiring
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcertificateexpiring
        summary: A certificate of {{ $labels.instance }} ({{ $labels.purpose }}) expires
          in less than 14 days.
      expr: min by (namespace, job, instance, purpose) (holdfast_certificate_expiry_timestamp_seconds)
        - time() < 14 * 86400
      for: 1h
      labels:
        severity: warning
    - alert: HoldfastCertificateExpired
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcertificateexpired
        summary: A certificate of {{ $labels.instance }} ({{ $labels.purpose }}) has
          expired, or will within a day.
      expr: min by (namespace, job, instance, purpose) (holdfast_certificate_expiry_timestamp_seconds)
        - time() < 86400
      labels:
        severity: critical
    - alert: HoldfastErrors
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasterrors
        summary: More than 1% of S3 requests are failing with a 5xx status.
      expr: sum by (namespace, job) (rate(holdfast_s3_requests_total{code=~"5.."}[5m]))
        / sum by (namespace, job) (rate(holdfast_s3_requests_total[5m])) > 0.01
      for: 5m
      labels:
        severity: warning
    - alert: HoldfastMostRequestsFail
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastmostrequestsfail
        summary: More than half of the S3 requests are failing with a 5xx status.
      expr: sum by (namespace, job) (rate(holdfast_s3_requests_total{code=~"5.."}[5m]))
        / sum by (namespace, job) (rate(holdfast_s3_requests_total[5m])) > 0.5
      for: 5m
      labels:
        severity: critical
    - alert: HoldfastDescriptors
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdescriptors
        summary: The process {{ $labels.instance }} is running out of file descriptors.
      expr: process_open_fds / process_max_fds > 0.8 and on (namespace, job, instance)
        holdfast_build_info
      for: 5m
      labels:
        severity: warning
    - alert: HoldfastResourceExhausted
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastresourceexhausted
        summary: The process {{ $labels.instance }} has run out of {{ $labels.resource
          }}.
      expr: increase(holdfast_resource_exhausted_total[5m]) > 0
      labels:
        severity: warning
    - alert: HoldfastRemoteFailing
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastremotefailing
        summary: Requests to the remote {{ $labels.remote }} are failing.
      expr: min by (namespace, job, remote) (holdfast_remote_up) == 0 and sum by (namespace,
        job, remote) (rate(holdfast_remote_requests_total{result="failed"}[5m])) >
        0
      for: 5m
      labels:
        severity: warning
    - alert: HoldfastKmsUnavailable
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastkmsunavailable
        summary: The gateway {{ $labels.instance }} cannot use the KMS, so requests
          that need its keys may fail.
      expr: holdfast_kms_up == 0
      for: 2m
      labels:
        severity: critical
    - alert: HoldfastLdapSyncFailing
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastldapsyncfailing
        summary: LDAP synchronization is failing, so people who have left may keep
          their access, and others may lose it.
      expr: max without (instance, pod) (holdfast_ldap_sync_up) == 0
      for: 15m
      labels:
        severity: warning
    - alert: HoldfastLdapUsersRefused
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastldapusersrefused
        summary: No LDAP synchronization has succeeded in time, so directory users
          are refused unless they sign in again.
      expr: max by (namespace, job) (holdfast_ldap_valid_until_timestamp_seconds)
        <= time()
      for: 1m
      labels:
        severity: critical
    - alert: HoldfastExpiryPaused
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastexpirypaused
        summary: Expiry and history trimming are paused, so deletes may free no space.
      expr: max by (namespace, job) (holdfast_expiry_paused) == 1
      for: 1h
      labels:
        severity: warning
    - alert: HoldfastMigrationStalled
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastmigrationstalled
        summary: The migration of {{ $labels.bucket }} is not making progress.
      expr: max by (namespace, job, bucket) (holdfast_migration_waiting) > 0
      for: 30m
      labels:
        severity: warning
    - alert: HoldfastSplitStalled
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsplitstalled
        summary: A shard split is not making progress, or was cancelled.
      expr: (holdfast_split_running == 1 and changes(holdfast_split_rows[5m]) == 0)
        or increase(holdfast_split_cancelled_total[30m]) > 0
      for: 15m
      labels:
        severity: warning
    - alert: HoldfastEventsLagging
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventslagging
        summary: The target {{ $labels.reader }} of bucket {{ $labels.bucket }} is
          more than 15 minutes behind.
      expr: max by (namespace, job, bucket, reader) (holdfast_feed_lag_seconds{reader!="@replication"})
        > 15 * 60
      for: 1m
      labels:
        severity: warning
    - alert: HoldfastEventsParked
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventsparked
        summary: The target {{ $labels.reader }} of bucket {{ $labels.bucket }} has
          had parked events for an hour.
      expr: max by (namespace, job, bucket, reader) (holdfast_feed_parked_seconds{reader!="@replication"})
        >= 3600
      labels:
        severity: warning
    - alert: HoldfastEventBacklogFilling
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventbacklogfilling
        summary: Undelivered changes take half of the space that shard {{ $labels.group
          }} has for them.
      expr: max by (namespace, job, group) (holdfast_feed_backlog_bytes / holdfast_feed_limit_bytes)
        >= 0.5
      for: 1m
      labels:
        severity: warning
    - alert: HoldfastEventsLost
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventslost
        summary: The target {{ $labels.reader }} of bucket {{ $labels.bucket }} has
          lost events.
      expr: time() - max by (namespace, job, bucket, reader) (holdfast_feed_gap_timestamp_seconds{reader!="@replication"})
        < 3600
      labels:
        severity: critical
    - alert: HoldfastEventsBlockWrites
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventsblockwrites
        summary: Bucket {{ $labels.bucket }} refuses writes because a strict target
          or destination is too far behind.
      expr: max by (namespace, job, bucket) (holdfast_feed_refusing) == 1
      for: 1m
      labels:
        severity: critical
    - alert: HoldfastReplicationLagging
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationlagging
        summary: The replication of bucket {{ $labels.bucket }} is more than 15 minutes
          behind.
      expr: min by (namespace, job, bucket) (holdfast_replication_lag_seconds) > 15
        * 60
      for: 1m
      labels:
        severity: warning
    - alert: HoldfastReplicationParked
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationparked
        summary: The replication of bucket {{ $labels.bucket }} has had parked changes
          for an hour.
      expr: max by (namespace, job, bucket) (holdfast_feed_parked_seconds{reader="@replication"})
        >= 3600
      labels:
        severity: warning
    - alert: HoldfastReplicationGap
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationgap
        summary: The replication of bucket {{ $labels.bucket }} has dropped changes
          within the last hour. Its destination is incomplete until a pass has ended.
      expr: time() - max by (namespace, job, bucket) (holdfast_feed_gap_timestamp_seconds{reader="@replication"})
        < 3600
      labels:
        severity: warning
    - alert: HoldfastReplicationDiffers
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationdiffers
        summary: A pass has found differences between bucket {{ $labels.bucket }}
          and its destination.
      expr: max by (namespace, job, bucket) (holdfast_replication_differences) > 0
      labels:
        severity: warning
    - alert: HoldfastTwoPrimaries
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasttwoprimaries
        summary: Bucket {{ $labels.bucket }} and its partner both report that they
          are the primary.
      expr: max by (namespace, job, bucket) (holdfast_replication_partner_role{role=~"primary|demoting"})
        == 1
      for: 1m
      labels:
        severity: critical
    - alert: HoldfastStandbySilent
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfaststandbysilent
        summary: The paired bucket {{ $labels.bucket }} has no contact with its partner.
      expr: min by (namespace, job, bucket) (holdfast_replication_contact_age_seconds)
        > 60 and on (namespace, job, bucket) holdfast_replication_role{role=~"standby|primary"}
        unless on (namespace, job) min by (namespace, job) (holdfast_site_contact_age_seconds)
        > 60
      for: 1m
      labels:
        severity: warning
    - alert: HoldfastBucketFenced
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastbucketfenced
        summary: Bucket {{ $labels.bucket }} takes no writes until it is promoted
          or demoted.
      expr: max by (namespace, job, bucket) (holdfast_replication_role{role="fenced"})
        == 1 unless on (namespace, job) holdfast_site_role{role="fenced"}
      for: 1m
      labels:
        severity: critical
    - alert: HoldfastReplicationSuspended
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationsuspended
        summary: The replication of bucket {{ $labels.bucket }} is suspended after
          a restore or salvage.
      expr: max by (namespace, job, bucket) (holdfast_replication_role{role="suspended"})
        == 1
      for: 1m
      labels:
        severity: warning
    - alert: HoldfastSiteSilent
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitesilent
        summary: This site has no contact with site {{ $labels.partner }}.
      expr: min by (namespace, job, partner) (holdfast_site_contact_age_seconds) >
        60 unless on (namespace, job, partner) holdfast_site_role{role="fenced"}
      for: 1m
      labels:
        severity: warning
    - alert: HoldfastSiteSettingsLagging
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitesettingslagging
        summary: Changes of users, keys or settings have not reached site {{ $labels.partner
          }}, where revoked keys may still work.
      expr: min by (namespace, job, partner) (holdfast_site_settings_lag_seconds)
        > 60 and on (namespace, job, partner) holdfast_site_role{role="primary"}
      for: 1m
      labels:
        severity: warning
    - alert: HoldfastSiteBucketsUnpaired
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitebucketsunpaired
        summary: Some buckets are neither paired with site {{ $labels.partner }} nor
          excluded.
      expr: max by (namespace, job, partner) (holdfast_site_unpaired_buckets) > 0
      for: 15m
      labels:
        severity: warning
    - alert: HoldfastSiteFailoverNotReady
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitefailovernotready
        summary: A failover to site {{ $labels.partner }} would not work, or has not
          been checked recently.
      expr: max by (namespace, job, partner) (holdfast_site_failover_ready) == 0
      for: 15m
      labels:
        severity: warning
    - alert: HoldfastSiteFenced
      annotations:
        runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitefenced
        summary: This site refuses its users until it is demoted or promoted.
      expr: max by (namespace, job, partner) (holdfast_site_role{role="fenced"}) ==
        1
      for: 1m
      labels:
        severity: critical
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  endpoints:
  - interval: 30s
    path: /metrics
    port: ops
    scheme: http
    scrapeTimeout: 10s
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/part-of: holdfast
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
spec:
  egress:
  - ports:
    - port: 443
      protocol: TCP
    - port: 6443
      protocol: TCP
    - port: 8443
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: bootstrap
      app.kubernetes.io/name: holdfast
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-replica
spec:
  egress:
  - ports:
    - port: 9003
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: replica
          app.kubernetes.io/name: holdfast
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
  - ports:
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
    to:
    - namespaceSelector: {}
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: holdfast
    ports:
    - port: peers
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: ops
      protocol: TCP
  - ports:
    - port: s3
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: replica
      app.kubernetes.io/name: holdfast
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: route.openshift.io/v1
kind: Route
metadata:
  annotations:
    haproxy.router.openshift.io/balance: leastconn
    haproxy.router.openshift.io/disable_cookies: "true"
    haproxy.router.openshift.io/timeout: 10m
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  port:
    targetPort: s3
  tls:
    insecureEdgeTerminationPolicy: None
    termination: reencrypt
  to:
    kind: Service
    name: holdfast
    weight: 100
  wildcardPolicy: None
