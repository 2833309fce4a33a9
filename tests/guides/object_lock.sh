#!/bin/bash
# Administers the bucket `ledgers` of a test's S3 server, for tests/tests/resilience/lost_disk.rs.
#
# Usage: object_lock.sh ACTION ENDPOINT KEY:SECRET
#   create   creates the bucket with Object Lock, and a retention of one day in compliance mode
#   delete   tries to delete a stored version of the node's copy, and prints the HTTP status
set -euo pipefail
bucket=$2/ledgers credentials=$3

request() {
  curl --silent --show-error --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 --user "$credentials" \
    -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"
}

if [ "$1" = create ]; then
  request --fail-with-body -X PUT -H 'x-amz-bucket-object-lock-enabled: true' "$bucket"
  request --fail-with-body -X PUT -H 'Content-Type: application/xml' "$bucket?object-lock=" --data-binary '
    <ObjectLockConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
      <ObjectLockEnabled>Enabled</ObjectLockEnabled>
      <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>
    </ObjectLockConfiguration>'
else
  versions=$(request --fail-with-body "$bucket?versions=")
  pattern='<Version><Key>(a/[^<]*[^/<])</Key><VersionId>([^<]+)<'
  [[ $versions =~ $pattern ]] || { echo "the bucket holds no copy: $versions" >&2; exit 1; }
  # A deletion without a version only adds a marker. It shows that the credentials may delete.
  request --fail-with-body -X DELETE "$bucket/${BASH_REMATCH[1]}"
  request -o /dev/null -w '%{http_code}' -X DELETE "$bucket/${BASH_REMATCH[1]}?versionId=${BASH_REMATCH[2]}"
fi
