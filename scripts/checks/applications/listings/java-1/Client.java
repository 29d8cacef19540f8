import static java.lang.System.out;

import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import com.amazonaws.services.s3.AmazonS3;
import com.amazonaws.services.s3.AmazonS3ClientBuilder;
import com.amazonaws.services.s3.model.ListMultipartUploadsRequest;
import com.amazonaws.services.s3.model.ListObjectsRequest;
import com.amazonaws.services.s3.model.ListObjectsV2Request;
import com.amazonaws.services.s3.model.ListVersionsRequest;
import java.util.Scanner;

/** Lists with the AWS SDK for Java 1.x. ../listers.py describes the input and the output. */
public record Client(AmazonS3 s3, String bucket, String prefix, String delimiter) {
    public static void main(String[] args) {
        var endpoint = new EndpointConfiguration(args[0], System.getenv("AWS_REGION"));
        var s3 = AmazonS3ClientBuilder.standard().withEndpointConfiguration(endpoint).build();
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

    void listV1() {
        var request = new ListObjectsRequest().withBucketName(bucket).withPrefix(prefix).withDelimiter(delimiter);
        // The SDK takes the next request's prefix from the response.
        for (var page = s3.listObjects(request); ; page = s3.listNextBatchOfObjects(page)) {
            page.getObjectSummaries().forEach(object -> out.println(object.getKey()));
            page.getCommonPrefixes().forEach(out::println);
            if (!page.isTruncated()) {
                return;
            }
        }
    }

    void listV2() {
        var request = new ListObjectsV2Request().withBucketName(bucket).withPrefix(prefix).withDelimiter(delimiter);
        while (true) {
            var page = s3.listObjectsV2(request);
            page.getObjectSummaries().forEach(object -> out.println(object.getKey()));
            page.getCommonPrefixes().forEach(out::println);
            if (!page.isTruncated()) {
                return;
            }
            request.setContinuationToken(page.getNextContinuationToken());
        }
    }

    void listVersions() {
        var request = new ListVersionsRequest().withBucketName(bucket).withPrefix(prefix).withDelimiter(delimiter);
        for (var page = s3.listVersions(request); ; page = s3.listNextBatchOfVersions(page)) {
            page.getVersionSummaries().forEach(each -> out.println(each.getKey() + "\t" + each.getVersionId()));
            page.getCommonPrefixes().forEach(out::println);
            if (!page.isTruncated()) {
                return;
            }
        }
    }

    void listUploads() {
        var request = new ListMultipartUploadsRequest(bucket).withPrefix(prefix).withDelimiter(delimiter);
        while (true) {
            var page = s3.listMultipartUploads(request);
            page.getMultipartUploads().forEach(upload -> out.println(upload.getKey() + "\t" + upload.getUploadId()));
            page.getCommonPrefixes().forEach(out::println);
            if (!page.isTruncated()) {
                return;
            }
            request.setKeyMarker(page.getNextKeyMarker());
            request.setUploadIdMarker(page.getNextUploadIdMarker());
        }
    }
}
