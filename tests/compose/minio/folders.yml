# A shell creates the buckets as folders in a bind mount, then starts the server.
services:
  minio:
    image: minio/minio
    entrypoint: sh -c 'mkdir -p /data/media /data/logs-{1..2} && minio server /data'
    environment:
      MINIO_ROOT_USER: minio
      MINIO_ROOT_PASSWORD: minio123
    ports:
      - "127.0.0.1::9000"
    volumes:
      - ./data:/data
    healthcheck:
      test: timeout 5 bash -c ':> /dev/tcp/127.0.0.1/9000' && curl -f http://localhost:9000/minio/health/ready
      interval: 1s
      retries: 60
