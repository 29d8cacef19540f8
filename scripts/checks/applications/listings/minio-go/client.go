// Lists with minio-go. ../listers.py describes the input and the output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

func printEntry(key, id string, err error) {
	if err != nil {
		fmt.Println("error:", err)
	} else {
		fmt.Printf("%s\t%s\n", key, id)
	}
}

func main() {
	address, bucket := strings.TrimPrefix(os.Args[1], "http://"), os.Args[2]
	ctx := context.Background()
	client, err := minio.New(address, &minio.Options{Creds: credentials.NewEnvAWS()})
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fields := strings.Split(lines.Text(), "\t")
		listing, prefix, recursive := fields[0], fields[1], fields[2] == ""
		if listing == "uploads" {
			for upload := range client.ListIncompleteUploads(ctx, bucket, prefix, recursive) {
				printEntry(upload.Key, upload.UploadID, upload.Err)
			}
		} else {
			options := minio.ListObjectsOptions{
				Prefix: prefix, Recursive: recursive, UseV1: listing == "v1", WithVersions: listing == "versions",
			}
			for object := range client.ListObjects(ctx, bucket, options) {
				printEntry(object.Key, object.VersionID, object.Err)
			}
		}
		fmt.Println("END")
	}
}
