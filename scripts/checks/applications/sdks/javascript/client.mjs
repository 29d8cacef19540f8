// The AWS SDK for JavaScript with default settings. ../use_sdks.py describes what a client does.
import assert from "node:assert/strict";
import { createReadStream, readFileSync } from "node:fs";
import { Readable } from "node:stream";
import { GetObjectCommand, PutObjectCommand, S3 } from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";

const [endpoint, Bucket, prefix] = process.argv.slice(2);
const client = new S3({ endpoint });
const Metadata = { color: "deep blue" };
const object = (name) => ({ Bucket, Key: prefix + name });

await client.createBucket({ Bucket });
for (const name of ["empty", "small"]) {
  await client.putObject({ ...object(name), Metadata, Body: readFileSync(name) });
}
await client.putObject({ ...object("large"), Metadata, Body: createReadStream("large") });
const Body = Readable.from(createReadStream("stream"));
await new Upload({ client, params: { ...object("stream"), Metadata, Body } }).done();

for (const name of ["empty", "small", "large", "stream"]) {
  const found = await client.getObject(object(name));
  assert.deepEqual(found.Metadata, Metadata);
  assert(readFileSync(name).equals(await found.Body.transformToByteArray()), `${name}: wrong content`);
}
console.log("PUT", await getSignedUrl(client, new PutObjectCommand({ ...object("presigned"), Metadata })));
console.log("GET", await getSignedUrl(client, new GetObjectCommand(object("small"))));
