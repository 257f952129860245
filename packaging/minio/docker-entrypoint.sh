#!/bin/bash
# The entry point of the `-minio` image, which replaces the images of both MinIO's server and its client.
#   server DIR, minio server DIR   runs Holdfast under the name minio
#   no arguments                   does the same with the default directory, like Bitnami's image
#   ls ALIAS, mb ALIAS/BUCKET, …   runs mc
#   sh -c …, holdfast …            runs that program
set -eu

mc_commands=' admin alias anonymous batch cat config cors cp diff du encrypt event find get head idp ilm legalhold license
 ls mb mirror mv od ping pipe policy put quota rb ready replicate retention rm share sql stat support tag tree undo update
 version watch '
is_mc_command() { [[ $1 =~ ^[a-z]+$ && $mc_commands =~ [[:space:]]$1[[:space:]] ]]; }

# Prints the first of the named variables that is set, directly or as NAME_FILE.
credential() {
    local name file path
    for name; do
        file=${name}_FILE
        for path in "/run/secrets/${!file:-}" "${!file:-}"; do
            [ ! -f "$path" ] || { printf '%s\n' "$(<"$path")" && return; }
        done
        [ -z "${!name:-}" ] || { printf '%s\n' "${!name}" && return; }
    done
    echo minioadmin
}

# Bitnami's image gives the alias `local` the root key, and health checks rely on it. With --api, mc sends no request.
set_local_alias() {
    { credential MINIO_ROOT_USER MINIO_ACCESS_KEY && credential MINIO_ROOT_PASSWORD MINIO_SECRET_KEY; } |
        mc alias set local "${MINIO_SCHEME:-http}://localhost:${MINIO_API_PORT_NUMBER:-9000}" --api S3v4 >/dev/null
}

if [ $# = 0 ]; then
    set_local_alias || echo 'The mc alias "local" has no credentials; starting the server anyway.' >&2
    exec minio
fi
if ! is_mc_command "$1" && type -P -- "$1" >/dev/null; then
    exec "$@"
fi
# Both programs accept flags before their command.
for word; do
    case $word in server | gateway) break ;; esac
    if is_mc_command "$word"; then exec mc "$@"; fi
done
exec minio "$@"
