# A server with `mc ready` as its health check, and an init step that creates a user who may use only one bucket.
services:
  minio:
    image: quay.io/minio/minio
    command: ["minio", "server", "--console-address", ":9090", "/data"]
    user: "1000:1000"
    environment:
      - MINIO_ROOT_USER=admin
      - MINIO_ROOT_PASSWORD=admin-password
    ports:
      - "127.0.0.1::9000"
    healthcheck:
      test: ["CMD", "mc", "ready", "local"]
      interval: 1s
      retries: 60

  init:
    image: quay.io/minio/mc
    depends_on:
      minio:
        condition: service_healthy
    entrypoint: ["/bin/bash", "-ec"]
    command:
      - |
        mc alias set local http://minio:9000 admin admin-password
        mc mb -p local/uploads local/backups
        cat >/tmp/uploads.json <<END
        {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::uploads/*"]}]}
        END
        mc admin policy create local uploads /tmp/uploads.json
        mc admin user add local app app-password
        mc admin policy attach local uploads --user app
        mc admin user add local auditor auditor-password
        mc admin policy attach local readonly --user auditor
