# What event_opentofu.py applies. The endpoint and the key are in the environment.

terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

provider "aws" {
  s3_use_path_style           = true
  skip_metadata_api_check     = true
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}

resource "aws_s3_bucket_notification" "pictures" {
  bucket = "tofu"
  queue {
    queue_arn     = "arn:aws:sqs:us-east-1:000000000000:hook"
    events        = ["s3:ObjectCreated:*", "s3:ObjectRemoved:Delete"]
    filter_prefix = "in/"
    filter_suffix = ".jpg"
  }
}
