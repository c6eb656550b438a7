#!/usr/bin/env bash
# The page at / in a browser: light and dark, at the width of a desktop and of a phone, and with keys that try to run a script.
# Usage: tests/scripts/page.sh BINARY [FOLDER]    Needs chromium and curl. The screenshots are kept in FOLDER, if one is given.
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/nodes.sh" page "$1"
shots=${2:-$scratch/shots}
mkdir -p "$shots" || exit 1
shots=$(realpath "$shots")

# Without the sandbox, which root cannot have, and with a profile of its own.
chromium=(timeout "$hang_limit" chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --hide-scrollbars
    --no-first-run --disable-background-networking --user-data-dir="$scratch/profile")
browse() { "${chromium[@]}" "$@" 2>>"$scratch/browser"; }
dom() { browse --dump-dom --virtual-time-budget=2000 "$1"; }

# The value of preferredColorScheme in Chromium.
declare -A scheme=([dark]=0 [light]=1)
# shoot NAME SCHEME WIDTH HEIGHT [QUERY]
shoot() {
    browse --screenshot="$shots/$1.png" --window-size="$3,$4" --virtual-time-budget=2000 \
        --blink-settings=preferredColorScheme="${scheme[$2]}" "${url[1]}/${5:-}"
}
# brightness FILE: of the first pixel of a PNG, from 0 to 255. No filter changes the first pixel.
brightness() {
    python3 -c '
import struct, sys, zlib
png, at, data = open(sys.argv[1], "rb").read(), 8, b""
while at < len(png):
    (length,) = struct.unpack(">I", png[at : at + 4])
    data += png[at + 8 : at + 8 + length] if png[at + 4 : at + 8] == b"IDAT" else b""
    at += length + 12
print(sum(zlib.decompress(data)[1:4]) // 3)' "$1"
}

start_nodes 1 2 3
know_each_other() { [ "$(fetch "${url[1]}/peers" | grep -vc unknown)" = 2 ]; }
eventually "node 1 knows the others" know_each_other
for key in flags%2Fnew-shop flags%2Fdark-mode alive%2Fpod-1 alive%2Fpod-2 config%2Flimits cache%2Finvalidated; do
    same "$(put_text $((RANDOM % 3 + 1)) "$key" "{\"value\":$RANDOM,\"by\":\"page\"}")" 201 "a key: $key"
done
same "$(fetch -X PUT -d here -o "$scratch/none" -w '%{http_code}' "${url[2]}/map/session%2F42?ttl=90s")" 201 "one that expires"
printf '\xff\xfe\x00\x01binary' >"$scratch/binary"
same "$(put 3 binary "$scratch/binary")" 201 "one that is not UTF-8"
head -c 20000 /dev/zero | tr '\0' x >"$scratch/long"
same "$(put 2 long "$scratch/long")" 201 "a long one"
plain='<script>document.title="owned"</script>'
attribute='"><img src=x onerror=document.title="owned">'
for text in "$plain" "$attribute" "</table></title></style>$plain"; do
    printf %s "$text" >"$scratch/hostile"
    key=$(python3 -c 'import sys, urllib.parse; print(urllib.parse.quote(sys.argv[1], safe=""))' "$text")
    same "$(put 3 "$key&replicas=2" "$scratch/hostile")" 201 "a hostile key and value: $text"
done

fetch --dump-header "$scratch/head" "${url[1]}/" >"$scratch/page.html"
same "$(($(wc -c <"$scratch/page.html") < 10000))" 1 "the page is under 10 KB"
grep -qi '^content-security-policy: default-src' "$scratch/head"
check $? "its head forbids scripts"

dom "${url[1]}/" >"$scratch/dom"
grep -q '<title>pod-1</title>' "$scratch/dom"
check $? "the browser shows the page, and no planted script has changed its title"
grep -qE '<(script|img)' "$scratch/dom"
same $? 1 "nothing that was planted is an element"
grep -qF '&lt;script&gt;document.title="owned"&lt;/script&gt;' "$scratch/dom"
check $? "it is text"

dom "${url[1]}/?prefix=%22%3E%3Cimg" >"$scratch/dom"
grep -qF 'onerror=document.title' "$scratch/dom" && ! grep -qE '<img( |>)' "$scratch/dom"
check $? "a search finds a hostile key, and its prefix stays inside the form"

# The same without escapes, to see that these checks can fail, and that the second fence holds alone.
hostile=$scratch/hostile.html
echo "<title>mine</title>$plain" >"$hostile"
dom "file://$hostile" | grep -q '<title>owned</title>'
check $? "unescaped, the script would run"
policy=$(tr -d '\r' <"$scratch/head" | sed -n 's/^Content-Security-Policy: //p')
echo "<meta http-equiv=Content-Security-Policy content=\"$policy\"><title>mine</title>$plain" >"$hostile"
dom "file://$hostile" | grep -q '<title>mine</title>'
check $? "and the page's policy alone would stop it"

loads() { fetch "${url[1]}/metrics" | sed -n 's/^gossip_sidecar_http_requests_total{outcome="good"} //p'; }
bad=$(stat_of 1 nBadHttpReqs)
before=$(loads)
"${chromium[@]}" --remote-debugging-port=0 "${url[1]}/" >>"$scratch/browser" 2>&1 &
browser=$!
looks=0
# Each look is a request too.
has_loaded_again() { looks=$((looks + 1)) && [ $(($(loads) - before - looks)) -ge 3 ]; }
eventually "the page loads itself again, and again" has_loaded_again
kill $browser
{ wait $browser; } 2>/dev/null
same "$(stat_of 1 nBadHttpReqs)" "$bad" "and asks for nothing that is not there"

for scheme in light dark; do
    shoot "$scheme" "$scheme" 1400 1000
    shoot "$scheme-phone" "$scheme" 500 1200
done
shoot search light 1400 600 '?prefix=flags/'
same "$(($(brightness "$shots/light.png") > 200)) $(($(brightness "$shots/dark.png") < 60))" '1 1' "light is light, and dark is dark"
[ $failed -eq 0 ] || sed 's/^/# browser: /' <(grep -v dbus "$scratch/browser")
finish
