import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import software.amazon.awssdk.core.async.AsyncRequestBody;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.services.s3.S3AsyncClient;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.model.GetObjectRequest;
import software.amazon.awssdk.services.s3.model.PutObjectRequest;
import software.amazon.awssdk.services.s3.presigner.S3Presigner;

/** The AWS SDK for Java with default settings. ../use_sdks.py describes what a client does. */
public class Client {
    public static void main(String[] args) throws Exception {
        var endpoint = URI.create(args[0]);
        String bucket = args[1], prefix = args[2];
        var metadata = Map.of("color", "deep blue");
        Function<String, PutObjectRequest> put =
                name -> PutObjectRequest.builder().bucket(bucket).key(prefix + name).metadata(metadata).build();
        Function<String, GetObjectRequest> get =
                name -> GetObjectRequest.builder().bucket(bucket).key(prefix + name).build();

        // A stream of unknown length requires the multipart client.
        try (var client = S3Client.builder().endpointOverride(endpoint).build();
                var multipart = S3AsyncClient.builder().endpointOverride(endpoint).multipartEnabled(true).build();
                var presigner = S3Presigner.builder().endpointOverride(endpoint).build()) {
            client.createBucket(request -> request.bucket(bucket));
            for (var name : List.of("empty", "small", "large")) {
                client.putObject(put.apply(name), RequestBody.fromFile(Path.of(name)));
            }
            var stream = AsyncRequestBody.forBlockingInputStream(null);
            var upload = multipart.putObject(put.apply("stream"), stream);
            stream.writeInputStream(Files.newInputStream(Path.of("stream")));
            upload.join();

            for (var name : List.of("empty", "small", "large", "stream")) {
                var found = client.getObjectAsBytes(get.apply(name));
                if (!found.response().metadata().equals(metadata)) {
                    throw new AssertionError(name + ": wrong metadata " + found.response().metadata());
                }
                if (!Arrays.equals(found.asByteArray(), Files.readAllBytes(Path.of(name)))) {
                    throw new AssertionError(name + ": wrong content");
                }
            }
            var hour = Duration.ofHours(1);
            System.out.println("PUT " + presigner.presignPutObject(
                    request -> request.signatureDuration(hour).putObjectRequest(put.apply("presigned"))).url());
            System.out.println("GET " + presigner.presignGetObject(
                    request -> request.signatureDuration(hour).getObjectRequest(get.apply("small"))).url());
        }
    }
}
