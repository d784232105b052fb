#!/usr/bin/env bash
# Builds docs/deploy/Dockerfile with buildah, and runs a node and its health check in the image. It takes minutes, so CI
# does not run it. It needs root and the tools of .ci/install-tools.
#
# No image is pulled: the base image is a stand-in with Node.js and a few programs of this machine. Only `npm ci`
# uses the network, with this machine's registry. The commands run in a chroot, without a container runtime.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source .ci/env

dockerfile=docs/deploy/Dockerfile
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
# The user of the image must reach its root directory.
chmod 755 "$work"
buildah() { command buildah --root "$work/root" --runroot "$work/run" --storage-driver vfs "$@"; }

container="$(buildah from scratch)"
root="$(buildah mount "$container")"
mkdir -p "$root"/{bin,etc,root,usr/bin,usr/local}
install -d -m 1777 "$root/tmp"
cp -a "$(dirname "$(readlink -f "$(command -v node)")")"/../{bin,lib} "$root/usr/local"
for name in sh env gzip install ln mv sleep tar touch; do cp -L "$(type -P "$name")" "$root/usr/bin"; done
ln -s /usr/bin/sh "$root/bin/sh"
ldd "$root"/usr/bin/* "$root/usr/local/bin/node" | grep -oP '(?<=\s)(/usr)?/lib\S+' | sort -u | xargs cp -L --parents -t "$root"
cp -L /etc/ssl/certs/ca-certificates.crt "$root/etc"
buildah config --env PATH=/usr/local/bin:/usr/bin --env NODE_EXTRA_CA_CERTS=/etc/ca-certificates.crt \
  --env "npm_config_registry=$(npm config get registry)" --env npm_config_audit=false "$container"
buildah commit --quiet --rm "$container" "$(sed -n 's/^FROM //p' "$dockerfile" | tail -n 1)"

# Only Docker's format has health checks.
buildah build --pull-never --isolation chroot --format docker --file "$dockerfile" --tag logdrive .

container="$(buildah from --pull-never logdrive)"
config() { buildah inspect --type image logdrive | jq --raw-output ".Docker.config | $1 | join(\" \")"; }
buildah run --isolation chroot --env LOGDRIVE_LISTEN=127.0.0.1:0 --env "SERVE=$(config '.Entrypoint + .Cmd')" \
  --env "CHECK=$(config '.Healthcheck.Test[1:]')" "$container" -- sh -ec '
    # Waits until the output of the health check contains $1.
    answers() {
      tries=0
      until output="$($CHECK 2>&1)" || true; [ "${output#*"$1"}" != "$output" ]; do
        [ $((tries += 1)) -lt 60 ] || { echo "Expected \"$1\", got: $output"; exit 1; }
        sleep 1
      done
      echo "$output"
    }
    node -e "require(\"/opt/logdrive/node_modules/@aws-sdk/credential-provider-node\")"
    trap "kill \$!" EXIT
    $SERVE &
    answers "forms none"
    kill $! && wait $!
    LOGDRIVE_BOOTSTRAP=true $SERVE &
    answers "is live"
    echo hello | logdrive produce greetings --create
    [ "$(logdrive consume greetings -o earliest -e)" = hello ]
    trap - EXIT
    kill $! && wait $!
  '
echo 'The image builds, runs a node as its user, and reports its health.'
