# Generated from observability/dashboard.json by `make manifests`. Grafana's sidecar finds it by its label.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-dashboard
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/part-of: holdfast, grafana_dashboard: "1"}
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
