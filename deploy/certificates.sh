#!/bin/sh
# Makes the certificates of a deployment, in the current directory:
#
#   certificates.sh host NAME [NAME|ADDRESS…]   for masters and hosts that are reached under these names
#   certificates.sh nats NAME [NAME|ADDRESS…]   for NATS servers
#   certificates.sh client NAME [ROLE]          for an application (role data or web) or a person: read, operate, admin
#
# The directory NAME then holds all files for that machine or person. The same command renews them. NATS servers have a
# CA of their own, because a certificate for both ends of a connection that ca.key has signed may do everything.
# Whoever has ca.key can make such certificates: keep it off the machines of the deployment.
set -eu
umask 077

usage() {
  sed -n '2,/^set/s/^# \{0,1\}//p' "$0" >&2
  exit 2
}

new_key() {
  openssl ecparam -name prime256v1 -genkey -noout -out "$1"
}

self_signed() { # key, subject, certificate
  # The id is the last line of the key's file. The key of an earlier release has none, and its CA keeps its name.
  id=$(sed -n 's/^CA id://p' "$1")
  openssl req -x509 -new -key "$1" -days 3650 -subj "$2$id" -config "$work/ca.cnf" -out "$3"
}

new_ca() { # file name, subject
  if [ -e "$1.key" ]; then
    # A certificate with the same key and subject is the same CA to everybody who has the lost one.
    test -e "$1.crt" || self_signed "$1.key" "$2" "$1.crt"
  elif [ "$1" = "$ca" ] || [ ! -e "$1.crt" ] || [ -e "$1.key.new" ]; then
    # A CA that signs nothing now is kept without its key, because running processes trust it.
    new_key "$1.key.new"
    # TLS finds an issuer by its name, so two CAs need different names while one replaces the other.
    echo "CA id: $(openssl rand -hex 6)" >> "$1.key.new"
    self_signed "$1.key.new" "$2" "$1.crt"
    mv "$1.key.new" "$1.key"
  fi
}

[ $# -ge 2 ] || usage
kind=$1 name=$2
shift
for word in "$@"; do
  case $word in '' | [.-]* | *[!A-Za-z0-9.:_-]*) usage ;; esac
done

ca=ca subject="/CN=$name" purposes=serverAuth,clientAuth names=DNS:localhost,IP:127.0.0.1
case $kind in
  host) ;;
  nats) ca=nats-ca ;;
  client)
    purposes=clientAuth names=
    case $#:${2:-data} in
      [12]:read | [12]:data | [12]:operate | [12]:admin | [12]:web) subject="/OU=drumline-${2:-data}/CN=$name" ;;
      *) usage ;;
    esac
    ;;
  *) usage ;;
esac
if [ -n "$names" ]; then
  for word in "$@"; do
    case $word in
      *:*) names="$names,IP:$word" ;;
      *[!0-9.]*) names="$names,DNS:$word" ;;
      *) names="$names,IP:$word" ;;
    esac
  done
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
printf '%s\n' '[req]' 'distinguished_name=dn' 'x509_extensions=ca' '[dn]' '[ca]' \
  'basicConstraints=critical,CA:TRUE' 'keyUsage=critical,keyCertSign,cRLSign' 'subjectKeyIdentifier=hash' > "$work/ca.cnf"
new_ca ca "/CN=drumline CA"
new_ca nats-ca "/CN=drumline NATS CA"

printf 'extendedKeyUsage=%s\n%s\n' "$purposes" "${names:+subjectAltName=$names}" > "$work/extensions"
if openssl x509 -in "$ca.crt" -noout -text | grep -q 'Subject Key Identifier'; then
  printf '%s\n' 'subjectKeyIdentifier=hash' 'authorityKeyIdentifier=keyid' >> "$work/extensions"
fi
new_key "$work/tls.key"
openssl req -new -key "$work/tls.key" -subj "$subject" -config "$work/ca.cnf" -out "$work/request"
openssl x509 -req -in "$work/request" -CA "$ca.crt" -CAkey "$ca.key" -set_serial "0x$(openssl rand -hex 16)" \
  -days 365 -extfile "$work/extensions" -out "$work/tls.crt" 2> "$work/messages" || {
  cat "$work/messages" >&2
  exit 1
}

mkdir -p "$name"
cp "$ca.crt" "$name/ca.crt"
if [ "$kind" = host ]; then cp nats-ca.crt "$name/"; fi
mv "$work/tls.key" "$work/tls.crt" "$name/"
echo "$name/ is for $kind $name; its certificate ends in 365 days"
