resource "aws_iam_user" "ann" {
  name          = "ann"
  path          = var.changed ? "/staff/data/" : "/staff/"
  tags          = local.tags
  force_destroy = var.force_destroy
}

resource "aws_iam_access_key" "ann" {
  user = aws_iam_user.ann.name
}

resource "aws_iam_access_key" "spare" {
  user   = aws_iam_user.ann.name
  status = var.changed ? "Inactive" : "Active"
}

resource "aws_iam_group" "readers" {
  name = "readers"
  path = "/staff/"
}

resource "aws_iam_group" "auditors" {
  name = "auditors"
}

resource "aws_iam_user_group_membership" "ann" {
  user   = aws_iam_user.ann.name
  groups = concat([aws_iam_group.readers.name], var.changed ? [aws_iam_group.auditors.name] : [])
}

data "aws_iam_policy_document" "read" {
  statement {
    actions   = ["s3:GetObject"]
    resources = ["${aws_s3_bucket.data.arn}/${var.changed ? "a+b c" : "in"}/*"]
  }
}

resource "aws_iam_policy" "read" {
  name        = "read"
  path        = "/staff/"
  description = "Reads <some> objects & no others"
  policy      = data.aws_iam_policy_document.read.json
  tags        = local.tags
}

resource "aws_iam_group_policy_attachment" "read" {
  group      = aws_iam_group.readers.name
  policy_arn = aws_iam_policy.read.arn
}

resource "aws_iam_group_policy" "list" {
  name  = "list"
  group = aws_iam_group.auditors.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "s3:ListBucket", Resource = aws_s3_bucket.data.arn }]
  })
}

resource "aws_iam_policy" "assume" {
  name = "assume"
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Resource = aws_iam_role.writer.arn }]
  })
}

resource "aws_iam_user_policy_attachment" "assume" {
  user       = aws_iam_user.ann.name
  policy_arn = aws_iam_policy.assume.arn
}

resource "aws_iam_role" "writer" {
  name                 = "writer"
  path                 = "/jobs/"
  description          = var.changed ? "Writes for two hours" : "Writes"
  max_session_duration = var.changed ? 7200 : null
  tags                 = local.tags
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRole"
      Principal = { AWS = var.changed ? aws_iam_user.app.arn : "arn:aws:iam::${data.aws_caller_identity.current.account_id}:root" }
    }]
  })
}

resource "aws_iam_role_policy" "write" {
  name = "write"
  role = aws_iam_role.writer.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = var.changed ? "s3:DeleteObject" : "s3:PutObject", Resource = "${aws_s3_bucket.data.arn}/*" }]
  })
}

resource "aws_iam_role_policy_attachment" "read" {
  role       = aws_iam_role.writer.name
  policy_arn = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
}
