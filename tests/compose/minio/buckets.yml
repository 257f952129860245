# A server with a curl health check, and an init step that creates buckets and makes one of them public.
services:
  minio:
    image: minio/minio
    command: server /data --console-address ":9001"
    environment:
      MINIO_ROOT_USER: shop
      MINIO_ROOT_PASSWORD: shop-password
    ports:
      - "127.0.0.1::9000"
      - "127.0.0.1::9001"
    volumes:
      - objects:/data
    healthcheck:
      test: ["CMD", "curl", "-f", "http://localhost:9000/minio/health/live"]
      interval: 1s
      retries: 60

  init:
    image: minio/mc
    depends_on:
      minio:
        condition: service_healthy
    entrypoint: >
      /bin/sh -ec "
      /usr/bin/mc alias set shop http://minio:9000 shop shop-password;
      /usr/bin/mc mb --ignore-existing shop/assets shop/invoices;
      /usr/bin/mc anonymous set download shop/assets;
      echo welcome | /usr/bin/mc pipe shop/assets/index.txt;
      "

volumes:
  objects:
