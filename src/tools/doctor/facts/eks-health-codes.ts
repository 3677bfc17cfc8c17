// The codes with which EKS reports a cluster's health: their meaning, their fix, and who can apply it.
import { type Shell, sh } from "../../../base/shell.ts";

type Subject = { readonly name: string; readonly region: string; readonly resource: string };

export type HealthCode = {
  readonly meaning: string;
  readonly fix: string;
  /** Follows `aws `. */
  readonly command?: (subject: Subject) => Shell;
  /** "aws": a support case. "lost": the cluster cannot be repaired. Absent if the account's owner can apply the fix. */
  readonly remedy?: "aws" | "lost";
};

const SUBNETS = ({ name, region }: Subject) =>
  sh`eks update-cluster-config --name ${name} --region ${region} --resources-vpc-config subnetIds=SUBNET1,SUBNET2`;
const SHOW_ROLE = ({ name, region }: Subject) =>
  sh`eks describe-cluster --name ${name} --region ${region} --query cluster.roleArn`;

export const HEALTH_CODES: Readonly<Record<string, HealthCode>> = {
  AccessDenied: {
    meaning: "EKS may not act in this account",
    fix: "attach AmazonEKSClusterPolicy to the cluster's role again, and check its trust policy and the service-linked role",
    command: SHOW_ROLE,
  },
  IamRoleNotFound: {
    meaning: "the cluster's IAM role was deleted",
    fix: "create a role with the same name, the trust policy for eks.amazonaws.com and AmazonEKSClusterPolicy",
    command: SHOW_ROLE,
  },
  Ec2SubnetNotFound: {
    meaning: "a subnet of the cluster was deleted; kubectl exec and logs fail meanwhile",
    fix: "give the cluster subnets that exist, in the same zones",
    command: SUBNETS,
  },
  Ec2SecurityGroupNotFound: {
    meaning: "a security group of the cluster was deleted",
    fix: "give the cluster security groups that exist",
    command: ({ name, region }) =>
      sh`eks update-cluster-config --name ${name} --region ${region} --resources-vpc-config securityGroupIds=GROUP`,
  },
  InsufficientFreeAddresses: {
    meaning: "the cluster's subnets have too few free addresses: 6 are needed in each, 16 are better",
    fix: "free addresses in these subnets, or give the cluster other ones",
    command: SUBNETS,
  },
  VpcNotFound: {
    meaning: "the cluster's VPC was deleted, which cannot be undone",
    fix: "ask AWS support to confirm that the cluster cannot be repaired",
    remedy: "lost",
  },
  Ec2ServiceNotSubscribed: {
    meaning: "the account is not subscribed to EC2",
    fix: "finish the account's registration, and see that its bills are paid",
    command: ({ region }) => sh`ec2 describe-account-attributes --region ${region}`,
  },
  StsRegionalEndpointDisabled: {
    meaning: "STS is switched off in the cluster's region",
    fix: "switch on the region's STS endpoint in the IAM console, under account settings",
    command: ({ region }) => sh`sts get-caller-identity --region ${region}`,
  },
  KmsKeyDisabled: {
    meaning: "the key that encrypts the Secrets is disabled: they cannot be read",
    fix: "enable the key now",
    command: ({ region, resource }) => sh`kms enable-key --region ${region} --key-id ${resource}`,
  },
  KmsKeyMarkedForDeletion: {
    meaning: "the key that encrypts the Secrets will be deleted, and the cluster is lost with it",
    fix: "cancel the deletion today: later it is final",
    command: ({ region, resource }) =>
      sh`kms cancel-key-deletion --region ${region} --key-id ${resource} && aws kms enable-key --region ${region} --key-id ${resource}`,
  },
  KmsKeyNotFound: {
    meaning: "the key that encrypts the Secrets was deleted, which cannot be undone",
    fix: "ask AWS support to confirm that the cluster cannot be repaired",
    remedy: "lost",
  },
  KmsGrantRevoked: {
    meaning: "EKS lost its grant for the key that encrypts the Secrets, and cannot get it back by itself",
    fix: "ask AWS support first whether the grant can be restored; if not, create the cluster again",
    remedy: "lost",
  },
  ClusterUnreachable: {
    meaning: "EKS cannot reach the cluster's API server",
    fix: "look for webhooks that catch every request, an overloaded API server, and blocked ways out of the VPC",
  },
  ConfigurationConflict: {
    meaning: "parts of the configuration exclude each other",
    fix: "change what the message names",
  },
  ResourceLimitExceeded: {
    meaning: "a quota of the account is used up",
    fix: "ask for a higher quota, or delete what is not needed",
    command: ({ region }) => sh`service-quotas list-service-quotas --service-code eks --region ${region}`,
  },
  ResourceNotFound: {
    meaning: "something that the cluster needs was deleted",
    fix: "create again what the message names, with the same name",
  },
  UnsupportedVersion: {
    meaning: "this version of Kubernetes is no longer supported",
    fix: "upgrade by one minor version at a time",
    command: ({ name, region }) =>
      sh`eks update-cluster-version --name ${name} --region ${region} --kubernetes-version VERSION`,
  },
  InternalFailure: {
    meaning: "a fault inside AWS",
    fix: "open a support case",
    remedy: "aws",
  },
  Other: {
    meaning: "a fault for which EKS has no code",
    fix: "open a support case if the message does not say what to do",
    remedy: "aws",
  },
};
