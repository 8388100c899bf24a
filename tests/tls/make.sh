#!/bin/sh
# Makes the files that README.md lists. Needs OpenSSL 3.0 and the keytool of Java 17.
set -eu
cd "$(dirname "$0")"
t=$(mktemp -d)
trap 'rm -r "$t"' EXIT
days=36500
key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$t/$1.key"; }
authority() {
    key "$1"
    openssl req -x509 -new -key "$t/$1.key" -days $days -subj "/CN=test authority" -out "$1.pem" \
        -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign
}
# name, authority, subject, extensions (none: version 1)
leaf() {
    key "$1"
    openssl req -new -key "$t/$1.key" -subj "$3" -out "$t/$1.csr"
    set -- "$1" "$2" "$3" "${4:-}"
    if [ -n "$4" ]; then
        echo "$4" > "$t/ext"
        openssl x509 -req -in "$t/$1.csr" -CA "$2.pem" -CAkey "$t/$2.key" -CAcreateserial -CAserial "$t/serial" \
            -days $days -extfile "$t/ext" -out "$t/$1.crt"
    else
        openssl x509 -req -in "$t/$1.csr" -CA "$2.pem" -CAkey "$t/$2.key" -CAcreateserial -CAserial "$t/serial" \
            -days $days -out "$t/$1.crt"
    fi
    cat "$t/$1.key" "$t/$1.crt" > "$1.pem"
}
authority ca
authority other-ca
leaf server ca /CN=localhost "subjectAltName=DNS:localhost,IP:127.0.0.1"
leaf client ca "/C=DE/O=Acme, Inc./OU=a\\+b/CN=ann" "extendedKeyUsage=clientAuth"
leaf client-v1 ca /CN=old
# These sign themselves and name their host only in the subject, as in ZooKeeper's guide.
for name in named-1 named-2; do
    key $name
    openssl req -x509 -new -key "$t/$name.key" -days $days -subj "/O=$name/CN=localhost" -out "$t/$name.crt"
    cat "$t/$name.key" "$t/$name.crt" > $name.pem
done
leaf untrusted other-ca /CN=ann "extendedKeyUsage=clientAuth"
leaf untrusted-v1 other-ca /CN=old
openssl req -x509 -new -key "$t/ca.key" -days $days -subj "/CN=test authority" -out constrained-ca.pem \
    -addext basicConstraints=critical,CA:TRUE -addext "nameConstraints=critical,permitted;DNS:example.org"

# authority, days, file
list() { openssl ca -config "$t/ca.cnf" -cert "$1.pem" -keyfile "$t/$1.key" -gencrl -crldays "$2" -out "$3"; }
printf '[ca]\ndefault_ca=it\n[it]\ndatabase=%s\ncrlnumber=%s\ndefault_md=sha256\n' "$t/index" "$t/number" > "$t/ca.cnf"
touch "$t/index"
echo 01 > "$t/number"
list other-ca $days other-ca.crl
list ca 1 expired.crl
openssl ca -config "$t/ca.cnf" -cert ca.pem -keyfile "$t/ca.key" -revoke "$t/client.crt"
list ca $days revoked.crl
openssl crl -in revoked.crl -outform DER -out revoked.der

# file, options
encrypt() {
    file=$1
    shift
    { openssl "$@" -in "$t/server.key" -passout pass:secret; cat "$t/server.crt"; } > "$file"
}
encrypt encrypted.pem pkcs8 -topk8
encrypt encrypted-sha1.pem pkcs8 -topk8 -v2 des3 -v2prf hmacWithSHA1
encrypt encrypted-3des.pem pkcs8 -topk8 -v1 PBE-SHA1-3DES
encrypt encrypted-scrypt.pem pkcs8 -topk8 -scrypt
encrypt encrypted-slow.pem pkcs8 -topk8 -iter 3000001
encrypt encrypted-traditional.pem ec -aes256
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -days $days -subj /CN=large \
    -keyout "$t/p521.key" -out "$t/p521.crt"
cat "$t/p521.key" "$t/p521.crt" > p521.pem

rm -f ./*.jks ./*.p12
export="openssl pkcs12 -export -in server.pem -certfile ca.pem -name server"
$export -passout pass:secret -out store.p12
$export -passout pass: -out empty-password.p12
$export -passout pass:secret -keypbe NONE -certpbe NONE -nomac -out unprotected.p12
openssl pkcs12 -export -nokeys -in ca.pem -passout pass:secret -out unmarked.p12
# keytool uses 10,000 or more iterations. Fewer make the tests faster.
keytool="keytool -noprompt -J-XX:TieredStopAtLevel=1"
for part in mac keyPbe certPbe; do keytool="$keytool -J-Dkeystore.pkcs12.${part}IterationCount=200"; done
import="$keytool -importkeystore -srckeystore store.p12 -srcstorepass secret -srcalias server"
trust="$keytool -importcert -file ca.pem -alias ca -storepass secret"
generate="$keytool -genkeypair -storepass secret -keypass secret"
legacy="-J-Dkeystore.pkcs12.keyProtectionAlgorithm=PBEWithSHA1AndDESede -J-Dkeystore.pkcs12.macAlgorithm=HmacPBESHA1
    -J-Dkeystore.pkcs12.certProtectionAlgorithm=PBEWithSHA1AndRC2_40"
$import -destkeystore store.jks -deststoretype JKS -deststorepass secret
$import -destkeystore key-password.jks -deststoretype JKS -deststorepass secret -destkeypass another
LC_ALL=C.UTF-8 $import -destkeystore umlaut.jks -deststoretype JKS -deststorepass geheimä -destkeypass geheimä
$trust -keystore trust.jks -storetype JKS
$trust -keystore trust.p12
$import -destkeystore legacy.p12 -deststorepass secret $legacy
$trust -keystore legacy.p12 $legacy
$generate -keystore several.p12 -alias a -keyalg EC -dname CN=expired -startdate -30d -validity 1
$generate -keystore several.p12 -alias b -keyalg EC -dname CN=client -validity $days -ext EKU=clientAuth
$generate -keystore several.p12 -alias c -keyalg RSA -keysize 2048 -dname CN=rsa -validity $days
$generate -keystore several.p12 -alias d -keyalg EC -groupname secp521r1 -dname CN=large -validity $days
$generate -keystore several.p12 -alias e -keyalg EC -groupname secp384r1 -dname CN=ec -validity $days
