// Lists with the AWS SDK for JavaScript. ../listers.py describes the input and the output.
import { createInterface } from "node:readline";
import { paginateListObjectsV2, S3 } from "@aws-sdk/client-s3";

const [endpoint, Bucket] = process.argv.slice(2);
const client = new S3({ endpoint });

// Only ListObjectsV2 has a paginator.
const paginator = (operation, markersOf) =>
  async function* (input) {
    let page;
    do {
      page = await client[operation]({ ...input, ...(page && markersOf(page)) });
      yield page;
    } while (page.IsTruncated);
  };

const listings = {
  v1: paginator("listObjects", (page) => ({ Marker: page.NextMarker ?? page.Contents.at(-1).Key })),
  v2: (input) => paginateListObjectsV2({ client }, input),
  versions: paginator("listObjectVersions", (page) => ({
    KeyMarker: page.NextKeyMarker,
    VersionIdMarker: page.NextVersionIdMarker,
  })),
  uploads: paginator("listMultipartUploads", (page) => ({
    KeyMarker: page.NextKeyMarker,
    UploadIdMarker: page.NextUploadIdMarker,
  })),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [listing, Prefix, delimiter] = line.split("\t");
  for await (const page of listings[listing]({ Bucket, Prefix, Delimiter: delimiter || undefined })) {
    const groups = [page.Contents, page.Versions, page.DeleteMarkers, page.Uploads, page.CommonPrefixes];
    for (const entry of groups.flatMap((group) => group ?? [])) {
      console.log(`${entry.Key ?? entry.Prefix}\t${entry.VersionId ?? entry.UploadId ?? ""}`);
    }
  }
  console.log("END");
}
