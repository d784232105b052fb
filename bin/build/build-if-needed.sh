#!/bin/sh
# Builds dist if it is missing or older than a source file. It is called by `npm start`, and by npm after `npm install` in a
# checkout (also when npm installs from git) and before packing. package.json uses `postprepare` instead of `prepare`,
# because newer versions of npm block dependencies with a `prepare` script, even if it would not run.
outdated=$(find package.json tsconfig.json tsconfig.build.json bin bench docs/openapi.json src storage -newer dist/.built -print -quit 2>&1)
[ -n "$outdated" ] || exit 0
if [ ! -e node_modules ]; then
  echo "logdrive: installing the development dependencies in $PWD" >&2
  # This runs the script again. The flags override settings that npx and npm pass on from the calling project.
  exec npm install --no-global --include=dev --no-save
fi
if [ ! -e node_modules/typescript ]; then
  echo "logdrive: not built in $PWD, because the development dependencies are not installed" >&2
  exit 0
fi
echo 'logdrive: building, this takes some seconds' >&2
exec npm run --silent build
