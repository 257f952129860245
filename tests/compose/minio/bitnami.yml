# Bitnami's image takes no command, creates the buckets that a variable names, and logs the alias `local` in.
services:
  minio:
    image: bitnami/minio
    environment:
      - MINIO_ROOT_USER=builder
      - MINIO_ROOT_PASSWORD=builder p@ss/word
      - MINIO_DEFAULT_BUCKETS=artifacts,cache
    ports:
      - "127.0.0.1::9000"
    volumes:
      - objects:/bitnami/minio/data
    healthcheck:
      test: mc ls local | grep -q cache
      interval: 1s
      retries: 60

volumes:
  objects:
