#!/bin/sh
# Runs the Lua code in its argument in OpenResty, or in nginx with the Lua module of Debian.
export SCRIPT="$1"
PATH="$PATH:/usr/sbin"
if command -v openresty >/dev/null; then
  exec openresty -p "$PWD" -c nginx.conf -e stderr
fi
modules=/usr/lib/nginx/modules
exec nginx -p "$PWD" -c nginx.conf -e stderr \
  -g "load_module $modules/ndk_http_module.so; load_module $modules/ngx_http_lua_module.so;"
