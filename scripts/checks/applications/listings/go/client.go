// Lists with the paginators of the AWS SDK for Go. ../listers.py describes the input and the output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func printPage(objects []types.Object, prefixes []types.CommonPrefix) {
	for _, object := range objects {
		fmt.Println(*object.Key)
	}
	for _, common := range prefixes {
		fmt.Println(*common.Prefix)
	}
}

func list(ctx context.Context, client *s3.Client, listing string, bucket, prefix, delimiter *string) {
	switch listing {
	case "v1":
		// This listing has no paginator.
		input := &s3.ListObjectsInput{Bucket: bucket, Prefix: prefix, Delimiter: delimiter}
		for {
			page := must(client.ListObjects(ctx, input))
			printPage(page.Contents, page.CommonPrefixes)
			if !*page.IsTruncated {
				return
			}
			if input.Marker = page.NextMarker; input.Marker == nil {
				input.Marker = page.Contents[len(page.Contents)-1].Key
			}
		}
	case "v2":
		input := &s3.ListObjectsV2Input{Bucket: bucket, Prefix: prefix, Delimiter: delimiter}
		for pages := s3.NewListObjectsV2Paginator(client, input); pages.HasMorePages(); {
			page := must(pages.NextPage(ctx))
			printPage(page.Contents, page.CommonPrefixes)
		}
	case "versions":
		input := &s3.ListObjectVersionsInput{Bucket: bucket, Prefix: prefix, Delimiter: delimiter}
		for pages := s3.NewListObjectVersionsPaginator(client, input); pages.HasMorePages(); {
			page := must(pages.NextPage(ctx))
			for _, version := range page.Versions {
				fmt.Printf("%s\t%s\n", *version.Key, *version.VersionId)
			}
			for _, marker := range page.DeleteMarkers {
				fmt.Printf("%s\t%s\n", *marker.Key, *marker.VersionId)
			}
			printPage(nil, page.CommonPrefixes)
		}
	case "uploads":
		input := &s3.ListMultipartUploadsInput{Bucket: bucket, Prefix: prefix, Delimiter: delimiter}
		for pages := s3.NewListMultipartUploadsPaginator(client, input); pages.HasMorePages(); {
			page := must(pages.NextPage(ctx))
			for _, upload := range page.Uploads {
				fmt.Printf("%s\t%s\n", *upload.Key, *upload.UploadId)
			}
			printPage(nil, page.CommonPrefixes)
		}
	}
}

func main() {
	endpoint, bucket := os.Args[1], os.Args[2]
	ctx := context.Background()
	client := s3.NewFromConfig(must(config.LoadDefaultConfig(ctx, config.WithBaseEndpoint(endpoint))))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fields := strings.Split(lines.Text(), "\t")
		var delimiter *string
		if fields[2] != "" {
			delimiter = &fields[2]
		}
		list(ctx, client, fields[0], &bucket, &fields[1], delimiter)
		fmt.Println("END")
	}
}
