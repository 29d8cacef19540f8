"""S3 requests signed here, with nothing but Python: links for load generators, and calls for checks."""

import datetime
import hashlib
import hmac
import http.client
import re
import urllib.parse

from servers import connection_to

REGION = "us-east-1"


class S3:
    """A caller of one gateway, `host:port`. `tls` is an SSL context."""

    def __init__(self, address, access_key, secret_key, tls=None):
        self.address, self.access_key, self.secret_key = address, access_key, secret_key
        self.tls = tls

    def at(self, address):
        """The same caller at another gateway."""
        return S3(address, self.access_key, self.secret_key, self.tls)

    def links(self, method, paths, query="", hours=24):
        """Targets `path?query` that are signed for everybody, one for each path, without the first slash."""
        now = datetime.datetime.now(datetime.timezone.utc)
        date, stamp = now.strftime("%Y%m%d"), now.strftime("%Y%m%dT%H%M%SZ")
        scope = f"{date}/{REGION}/s3/aws4_request"
        key = self._key(date)
        pairs = {
            "X-Amz-Algorithm": "AWS4-HMAC-SHA256", "X-Amz-Credential": f"{self.access_key}/{scope}",
            "X-Amz-Date": stamp, "X-Amz-Expires": str(hours * 3600), "X-Amz-SignedHeaders": "host",
            **dict(urllib.parse.parse_qsl(query, keep_blank_values=True)),
        }
        query = _query(pairs)
        for path in paths:
            path = urllib.parse.quote(path, safe="/-_.~")
            request = f"{method}\n/{path}\n{query}\nhost:{self.address}\n\nhost\nUNSIGNED-PAYLOAD"
            text = f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
            signature = hmac.new(key, text.encode(), hashlib.sha256).hexdigest()
            yield f"{path}?{query}&X-Amz-Signature={signature}"

    def _key(self, date):
        key = f"AWS4{self.secret_key}".encode()
        for part in (date, REGION, "s3", "aws4_request"):
            key = hmac.new(key, part.encode(), hashlib.sha256).digest()
        return key

    def call(self, method, path, body=b"", headers=None, query="", timeout=60, sha256=None):
        """One request on its own connection: (status, headers, body). Whoever cannot be reached is an OSError."""
        now = datetime.datetime.now(datetime.timezone.utc)
        date, stamp = now.strftime("%Y%m%d"), now.strftime("%Y%m%dT%H%M%SZ")
        signed = {name.lower(): value for name, value in (headers or {}).items()}
        payload = sha256 or "UNSIGNED-PAYLOAD"
        signed |= {"host": self.address, "x-amz-date": stamp, "x-amz-content-sha256": payload}
        names = ";".join(sorted(signed))
        lines = "".join(f"{name}:{signed[name]}\n" for name in sorted(signed))
        path = "/" + urllib.parse.quote(path, safe="/-_.~")
        query = _query(dict(urllib.parse.parse_qsl(query, keep_blank_values=True)))
        request = f"{method}\n{path}\n{query}\n{lines}\n{names}\n{payload}"
        scope = f"{date}/{REGION}/s3/aws4_request"
        text = f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        signature = hmac.new(self._key(date), text.encode(), hashlib.sha256).hexdigest()
        signed["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={self.access_key}/{scope}, SignedHeaders={names}, Signature={signature}"
        )
        connection = connection_to(self.address, timeout, self.tls)
        try:
            connection.request(method, f"{path}?{query}" if query else path, body=body, headers=signed)
            response = connection.getresponse()
            return response.status, response.headers, response.read()
        except http.client.HTTPException as error:
            raise OSError(str(error)) from error
        finally:
            connection.close()

    def keys(self, bucket):
        """All keys of a bucket, with their tags."""
        found, after = {}, ""
        while True:
            query = f"list-type=2&encoding-type=url&start-after={urllib.parse.quote(after)}"
            status, _, body = self.call("GET", bucket, query=query)
            if status != 200:
                raise OSError(f"the list of {bucket}: {status} {body[:200]!r}")
            text = body.decode()
            for entry in re.findall(r"<Contents>(.*?)</Contents>", text):
                key = urllib.parse.unquote(re.search(r"<Key>(.*?)</Key>", entry)[1])
                found[key] = re.search(r"<ETag>(?:&quot;|\")?([0-9a-f-]+)", entry)[1]
                after = key
            if "<IsTruncated>true" not in text:
                return found


def _query(pairs):
    quote = urllib.parse.quote
    return "&".join(f"{quote(name, safe='')}={quote(value, safe='')}" for name, value in sorted(pairs.items()))
