# A tag vX.Y.Z publishes that version: packages, the multi-architecture images X.Y.Z and X.Y.Z-minio and the Helm chart,
# tested and signed, with an SBOM and build provenance.
#
#   gh attestation verify holdfast_X.Y.Z_amd64.deb --repo holdfast-s3/holdfast
#   gh attestation verify oci://ghcr.io/holdfast-s3/holdfast:X.Y.Z --repo holdfast-s3/holdfast
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
env:
  IMAGE: ghcr.io/${{ github.repository }}
defaults:
  run:
    shell: bash

jobs:
  suites:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the keys of Debian, whose packages several suites use
        run: sudo apt-get update && sudo apt-get install --yes debian-archive-keyring
      # Real faults need loop devices and network namespaces. A suite that is skipped, or skips a part, fails this step.
      - name: Run every suite as root
        env:
          DEBIAN_MIRROR: https://deb.debian.org/debian
        run: |
          git config --global --add safe.directory "$PWD"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make suite NAME=all PULL=yes

  # This job publishes nothing, because the tests of the other architecture may still fail.
  build:
    needs: suites
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 330
    steps:
      # The upgrade tests build an earlier commit.
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: azure/setup-helm@v4
        if: matrix.architecture == 'amd64'
      - name: The tag is the version that the sources say
        run: grep -qx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Package the Helm chart
        if: matrix.architecture == 'amd64'
        run: PACKAGES="$RUNNER_TEMP/chart" packaging/chart "${GITHUB_REF_NAME#v}" "$IMAGE"
      - name: The tests of CI, with the others' images as their makers publish them
        env:
          PULL: "yes"
        run: .ci/run
      - name: Build the binary with profile-guided optimization
        run: |
          program=$(CARGO_TARGET_DIR="$HOME/.cache/holdfast-target" packaging/optimize)
          echo "PROGRAM=$program" >>"$GITHUB_ENV"
      - name: Test that binary in its images
        run: make suite NAME=compose PULL=yes
      - name: Packages
        run: PACKAGES="$PWD/packages" make package
      - name: What is in them
        run: make sbom && mv holdfast.cdx.json "packages/holdfast_${{ matrix.architecture }}.cdx.json"
      - name: The images of the same program
        env:
          PULL: "yes"
        run: |
          image=$IMAGE:${GITHUB_REF_NAME#v}-${{ matrix.architecture }}
          packaging/image "$image"
          docker save --output "$RUNNER_TEMP/${{ matrix.architecture }}.tar" "$image" "$image-minio"
      - uses: actions/upload-artifact@v4
        with:
          name: images-${{ matrix.architecture }}
          path: ${{ runner.temp }}/${{ matrix.architecture }}.tar
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.architecture }}
          path: packages/*
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        if: matrix.architecture == 'amd64'
        with:
          name: packages-chart
          path: ${{ runner.temp }}/chart/*
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: azure/setup-helm@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
          path: packages
          merge-multiple: true
      - uses: actions/download-artifact@v4
        with:
          pattern: images-*
          path: images
          merge-multiple: true
      - name: Push the images of both architectures under one name
        id: image
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          version=${GITHUB_REF_NAME#v}
          for architecture in amd64 arm64; do
            docker load --input "images/$architecture.tar"
            docker push "$IMAGE:$version-$architecture"
            docker push "$IMAGE:$version-$architecture-minio"
          done
          docker buildx imagetools create --tag "$IMAGE:$version" "$IMAGE:$version-amd64" "$IMAGE:$version-arm64"
          # `{{.Manifest.Digest}}` prints the whole table: buildx knows `json` alone.
          digest=$(docker buildx imagetools inspect "$IMAGE:$version" --format '{{json .Manifest}}' | jq -er .digest)
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
          docker buildx imagetools create --tag "$IMAGE:$version-minio" "$IMAGE:$version-amd64-minio" "$IMAGE:$version-arm64-minio"
          digest=$(docker buildx imagetools inspect "$IMAGE:$version-minio" --format '{{json .Manifest}}' | jq -er .digest)
          echo "minio-digest=$digest" >>"$GITHUB_OUTPUT"
      - name: Where the image comes from, signed
        uses: actions/attest-build-provenance@v2
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
      - name: Attest the provenance of the -minio image
        uses: actions/attest-build-provenance@v2
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.minio-digest }}
          push-to-registry: true
      - name: What is in the image, signed
        uses: actions/attest-sbom@v2
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
          sbom-path: packages/holdfast_amd64.cdx.json
          push-to-registry: true
      - name: Where the packages come from, signed
        uses: actions/attest-build-provenance@v2
        with:
          subject-path: packages/*
      - name: The signature that admission controllers look for
        uses: sigstore/cosign-installer@v3
      - run: cosign sign --yes "$IMAGE@${{ steps.image.outputs.digest }}" "$IMAGE@${{ steps.image.outputs.minio-digest }}"
      - name: Publish and sign the Helm chart
        env:
          TOKEN: ${{ github.token }}
        run: |
          helm registry login "${IMAGE%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push "packages/holdfast-${GITHUB_REF_NAME#v}.tgz" "oci://${IMAGE%/*}/charts" 2>&1 | tee "$RUNNER_TEMP/pushed"
          cosign sign --yes "${IMAGE%/*}/charts/holdfast@$(sed -n 's/^Digest: //p' "$RUNNER_TEMP/pushed")"
      - name: The release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          cd packages
          sha256sum -- * >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --title "${GITHUB_REF_NAME#v}" --generate-notes -- *
