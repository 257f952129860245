# The test adds the example of docs/terraform.md, which has the provider block.

terraform {
  required_providers {
    # OpenTofu would look under the name of its own registry, which the mirror does not have.
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "changed" {
  description = "Selects the second version of the configuration."
  type        = bool
}

variable "force_destroy" {
  description = "No server stores this argument, so an imported resource has it switched off."
  type        = bool
  default     = true
}

locals {
  tags = var.changed ? { team = "data/2", added = "" } : { team = "data", removed = "a+b c" }
}

data "aws_caller_identity" "current" {}
