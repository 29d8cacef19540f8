{{/*
What `dulse cluster new-secret` writes: 32 random bytes and their checksum, as defined in
shared/src/net/cluster_secret.rs. The checksum only detects typing errors, but needs an HMAC, which Helm lacks.
*/}}
{{- define "dulse.newClusterSecret" -}}
{{- $secret := randBytes 32 | sha256sum -}}
{{- $salt := printf "%x" "dulse cluster secret 1" -}}
{{- $extracted := include "dulse.hmac" (dict "key" $salt "message" $secret) -}}
{{- $checksum := include "dulse.hmac" (dict "key" $extracted "message" (printf "%x01" "check of the text")) -}}
dulse-cluster-secret-1-{{ $secret }}-{{ trunc 8 $checksum }}
{{- end }}

{{/* HMAC-SHA256 of `message` with a `key` of at most 64 bytes. Both, and the result, are hexadecimal. */}}
{{- define "dulse.hmac" -}}
{{- $block := print .key (repeat 128 "0") | trunc 128 -}}
{{- $digest := .message -}}
{{- range $pad := list 0x36 0x5c -}}
{{- $padded := include "dulse.xor" (dict "hex" $block "pad" $pad) -}}
{{- $digest = include "dulse.bytes" (print $padded $digest) | sha256sum -}}
{{- end -}}
{{- $digest -}}
{{- end }}

{{/* Each byte of `hex`, XORed with the byte `pad`. */}}
{{- define "dulse.xor" -}}
{{- range regexFindAll ".." .hex -1 -}}
{{- $byte := print "0x" . | int -}}
{{- $result := 0 -}}
{{- range $bit := list 1 2 4 8 16 32 64 128 -}}
{{- $differs := mod (add (div $byte $bit) (div $.pad $bit)) 2 -}}
{{- $result = add $result (mul $bit $differs) -}}
{{- end -}}
{{- printf "%02x" $result -}}
{{- end -}}
{{- end }}

{{/* Decodes hexadecimal, by way of a URL's percent-encoding. */}}
{{- define "dulse.bytes" -}}
{{- (regexReplaceAll ".." . "%${0}" | print "#" | urlParse).fragment -}}
{{- end }}
