resource "aws_s3_bucket" "data" {
  bucket        = "data"
  tags          = local.tags
  force_destroy = var.force_destroy
}

resource "aws_s3_bucket_versioning" "data" {
  bucket = aws_s3_bucket.data.id
  versioning_configuration {
    status     = var.changed ? "Suspended" : "Enabled"
    mfa_delete = "Disabled"
  }
}

# The provider polls until it reads back exactly what it wrote, so each rule has another form.
resource "aws_s3_bucket_lifecycle_configuration" "data" {
  bucket                                 = aws_s3_bucket.data.id
  transition_default_minimum_object_size = var.changed ? "varies_by_storage_class" : null

  rule {
    id     = "prefix"
    status = "Enabled"
    filter {
      prefix = "drafts/"
    }
    expiration {
      days = var.changed ? 7 : 30
    }
  }
  rule {
    id     = "empty-filter"
    status = "Enabled"
    filter {}
    expiration {
      expired_object_delete_marker = true
    }
    noncurrent_version_expiration {
      noncurrent_days           = 7
      newer_noncurrent_versions = 3
    }
  }
  rule {
    id     = "kept-markers"
    status = "Enabled"
    filter {
      prefix = "kept/"
    }
    expiration {
      expired_object_delete_marker = false
    }
    noncurrent_version_expiration {
      noncurrent_days = 7
    }
  }
  rule {
    id     = "no-filter"
    status = var.changed ? "Disabled" : "Enabled"
    abort_incomplete_multipart_upload {
      days_after_initiation = 2
    }
  }
  rule {
    id     = "tag"
    status = "Enabled"
    filter {
      tag {
        key   = "temporary"
        value = "yes"
      }
    }
    expiration {
      date = "2099-01-01T00:00:00Z"
    }
  }
  rule {
    id     = "size"
    status = "Enabled"
    filter {
      object_size_greater_than = 1000000
    }
    expiration {
      days = 365
    }
  }
  # The provider sends these tags in random order.
  rule {
    id     = "and"
    status = "Enabled"
    filter {
      and {
        prefix                = "logs/"
        tags                  = { for number in range(10) : "tag${number}" => number }
        object_size_less_than = 1000
      }
    }
    expiration {
      days = 1
    }
  }
}

resource "aws_s3_bucket_public_access_block" "data" {
  bucket                  = aws_s3_bucket.data.id
  block_public_acls       = true
  ignore_public_acls      = true
  block_public_policy     = false
  restrict_public_buckets = var.changed
}

resource "aws_s3_bucket_ownership_controls" "data" {
  bucket = aws_s3_bucket.data.id
  rule {
    object_ownership = var.changed ? "BucketOwnerPreferred" : "BucketOwnerEnforced"
  }
}

data "aws_iam_policy_document" "data" {
  statement {
    actions   = ["s3:GetObject"]
    resources = ["${aws_s3_bucket.data.arn}/public/*"]
    principals {
      type        = "*"
      identifiers = ["*"]
    }
  }
  statement {
    effect    = "Deny"
    actions   = ["s3:PutObject"]
    resources = ["${aws_s3_bucket.data.arn}/${var.changed ? "frozen" : "closed"}/*"]
    principals {
      type        = "AWS"
      identifiers = [aws_iam_user.ann.arn, aws_iam_role.writer.arn]
    }
  }
}

resource "aws_s3_bucket_policy" "data" {
  bucket = aws_s3_bucket.data.id
  policy = data.aws_iam_policy_document.data.json
}

resource "aws_s3_bucket_cors_configuration" "data" {
  bucket = aws_s3_bucket.data.id
  cors_rule {
    allowed_methods = ["GET"]
    allowed_origins = ["*"]
  }
  cors_rule {
    id              = "uploads"
    allowed_headers = ["*"]
    allowed_methods = ["PUT", "POST"]
    allowed_origins = ["https://app.example"]
    expose_headers  = ["ETag"]
    max_age_seconds = var.changed ? 60 : 3000
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "data" {
  bucket = aws_s3_bucket.data.id
  rule {
    bucket_key_enabled = var.changed
    apply_server_side_encryption_by_default {
      sse_algorithm = var.changed ? "aws:kms" : "AES256"
    }
  }
}

resource "aws_s3_bucket_website_configuration" "data" {
  bucket = aws_s3_bucket.data.id
  index_document {
    suffix = "index.html"
  }
  error_document {
    key = var.changed ? "404.html" : "error.html"
  }
  routing_rule {
    condition {
      key_prefix_equals = "docs/"
    }
    redirect {
      replace_key_prefix_with = "manual/"
    }
  }
}

resource "aws_s3_bucket_notification" "data" {
  bucket = aws_s3_bucket.data.id
  queue {
    queue_arn     = "arn:aws:sqs:us-east-1:000000000000:hook"
    events        = ["s3:ObjectCreated:*"]
    filter_prefix = "in/"
    filter_suffix = var.changed ? ".csv" : null
  }
  topic {
    id        = "removals"
    topic_arn = "arn:aws:sns:us-east-1:000000000000:hook"
    events    = ["s3:ObjectRemoved:*"]
  }
  queue {
    queue_arn = "arn:minio:sqs::hook:webhook"
    events    = ["s3:ObjectTagging:Put"]
  }
}

resource "aws_s3_bucket" "locked" {
  bucket              = "locked"
  object_lock_enabled = true
  force_destroy       = var.force_destroy
}

resource "aws_s3_bucket_object_lock_configuration" "locked" {
  bucket = aws_s3_bucket.locked.id
  rule {
    default_retention {
      mode = "GOVERNANCE"
      days = var.changed ? 2 : 1
    }
  }
}
