// The AWS SDK for Go with default settings. ../use_sdks.py describes what a client does.
package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/feature/s3/manager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	endpoint, bucket, prefix := os.Args[1], os.Args[2], os.Args[3]
	ctx := context.Background()
	client := s3.NewFromConfig(must(config.LoadDefaultConfig(ctx, config.WithBaseEndpoint(endpoint))))
	metadata := map[string]string{"color": "deep blue"}
	put := func(name string, body io.Reader) *s3.PutObjectInput {
		return &s3.PutObjectInput{Bucket: &bucket, Key: new(prefix + name), Metadata: metadata, Body: body}
	}
	get := func(name string) *s3.GetObjectInput {
		return &s3.GetObjectInput{Bucket: &bucket, Key: new(prefix + name)}
	}

	must(client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &bucket}))
	for _, name := range []string{"empty", "small", "large"} {
		must(client.PutObject(ctx, put(name, must(os.Open(name)))))
	}
	must(manager.NewUploader(client).Upload(ctx, put("stream", bufio.NewReader(must(os.Open("stream"))))))

	for _, name := range []string{"empty", "small", "large", "stream"} {
		found := must(client.GetObject(ctx, get(name)))
		if !maps.Equal(found.Metadata, metadata) {
			log.Fatalf("%s: wrong metadata %v", name, found.Metadata)
		}
		if !bytes.Equal(must(io.ReadAll(found.Body)), must(os.ReadFile(name))) {
			log.Fatalf("%s: wrong content", name)
		}
	}
	presigner := s3.NewPresignClient(client)
	fmt.Println("PUT", must(presigner.PresignPutObject(ctx, put("presigned", nil))).URL)
	fmt.Println("GET", must(presigner.PresignGetObject(ctx, get("small"))).URL)
}
