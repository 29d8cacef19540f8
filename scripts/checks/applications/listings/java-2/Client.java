import static java.lang.System.out;

import java.net.URI;
import java.util.Scanner;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.model.ListObjectsRequest;

/** Lists with the paginators of the AWS SDK for Java 2.x. ../listers.py describes the input and the output. */
public record Client(S3Client s3, String bucket, String prefix, String delimiter) {
    public static void main(String[] args) {
        var s3 = S3Client.builder().endpointOverride(URI.create(args[0])).build();
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            var fields = lines.nextLine().split("\t", -1);
            var client = new Client(s3, args[1], fields[1], fields[2].isEmpty() ? null : fields[2]);
            try {
                switch (fields[0]) {
                    case "v1" -> client.listV1();
                    case "v2" -> client.listV2();
                    case "versions" -> client.listVersions();
                    case "uploads" -> client.listUploads();
                    default -> throw new IllegalArgumentException(fields[0]);
                }
            } catch (RuntimeException error) {
                out.println("error: " + error);
            }
            out.println("END");
        }
    }

    /** This listing has no paginator. */
    void listV1() {
        var request = ListObjectsRequest.builder().bucket(bucket).prefix(prefix).delimiter(delimiter);
        while (true) {
            var page = s3.listObjects(request.build());
            var objects = page.contents();
            objects.forEach(object -> out.println(object.key()));
            page.commonPrefixes().forEach(common -> out.println(common.prefix()));
            if (!page.isTruncated()) {
                return;
            }
            request.marker(page.nextMarker() != null ? page.nextMarker() : objects.get(objects.size() - 1).key());
        }
    }

    void listV2() {
        for (var page : s3.listObjectsV2Paginator(it -> it.bucket(bucket).prefix(prefix).delimiter(delimiter))) {
            page.contents().forEach(object -> out.println(object.key()));
            page.commonPrefixes().forEach(common -> out.println(common.prefix()));
        }
    }

    void listVersions() {
        for (var page : s3.listObjectVersionsPaginator(it -> it.bucket(bucket).prefix(prefix).delimiter(delimiter))) {
            page.versions().forEach(version -> out.println(version.key() + "\t" + version.versionId()));
            page.deleteMarkers().forEach(marker -> out.println(marker.key() + "\t" + marker.versionId()));
            page.commonPrefixes().forEach(common -> out.println(common.prefix()));
        }
    }

    void listUploads() {
        for (var page : s3.listMultipartUploadsPaginator(it -> it.bucket(bucket).prefix(prefix).delimiter(delimiter))) {
            page.uploads().forEach(upload -> out.println(upload.key() + "\t" + upload.uploadId()));
            page.commonPrefixes().forEach(common -> out.println(common.prefix()));
        }
    }
}
