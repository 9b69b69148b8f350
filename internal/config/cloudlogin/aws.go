package cloudlogin

import (
	"cmp"
	"context"
	"regexp"
	"time"

	"github.com/aws/aws-msk-iam-sasl-signer-go/signer"
	"github.com/aws/aws-sdk-go-v2/aws"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/rds/auth"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"

	"github.com/walpost/walpost/internal/config"
)

var awsService = service{
	name:        "the AWS credential chain",
	downHint:    "give walpost AWS credentials (a pod's, task's or instance's role, a profile, or AWS_ACCESS_KEY_ID), and check that STS is reachable",
	refusedHint: "check the AWS credentials, and that the role's trust policy lets them assume it",
}

// awsIdentity is what signs a token. AWS tokens are signed locally, so the cache holds
// the credentials, and each connection gets a new token.
type awsIdentity struct {
	credentials.StaticCredentialsProvider
	region string
}

func mskSource(cfg config.AWS, host string, env Env) *Source {
	const hint = "allow kafka-cluster:Connect on the cluster in the identity's IAM policy, and check kafka.sasl.aws.region and this machine's clock"
	return awsSource(cfg, host, "kafka.sasl.aws.region", env, hint, func(ctx context.Context, id awsIdentity, _, _ string) (string, error) {
		token, _, err := signer.GenerateAuthTokenFromCredentialsProvider(ctx, id.region, id)
		return token, err
	})
}

func rdsSource(cfg config.AWS, host string, env Env) *Source {
	const hint = "check that the role has rds_iam, that the IAM policy allows rds-db:connect for it, and that the DSN names the RDS endpoint itself; " +
		"a replication connection also needs rds.iam_auth_for_replication = 1"
	return awsSource(cfg, host, "postgres.token.aws_region", env, hint, func(ctx context.Context, id awsIdentity, address, user string) (string, error) {
		return auth.BuildAuthToken(ctx, address, cmp.Or(cfg.Region, regionOf(hostOf(address)), id.region), user, id)
	})
}

func awsSource(cfg config.AWS, host, regionOption string, env Env, hint string, sign func(ctx context.Context, id awsIdentity, address, user string) (string, error)) *Source {
	cfg.Region = cmp.Or(cfg.Region, regionOf(host))
	c := newCache(awsService, env.Warn, func(ctx context.Context) (awsIdentity, time.Time, error) {
		id, err := loadAWSIdentity(ctx, cfg, regionOption)
		if err != nil {
			return id, time.Time{}, awsService.explain(err, cfg.SecretAccessKey, cfg.SessionToken)
		}
		if !id.Value.CanExpire {
			return id, time.Time{}, nil
		}
		return id, id.Value.Expires, nil
	})
	return &Source{
		Token: func(ctx context.Context, address, user string) (string, error) {
			id, err := c.get(ctx)
			if err != nil {
				return "", err
			}
			token, err := sign(ctx, id, address, user)
			if err != nil {
				return "", awsService.explain(err)
			}
			return token, nil
		},
		Refused:     c.renewSoon,
		RefusalHint: func() string { return hint },
	}
}

// loadAWSIdentity builds the chain each time, because the SDK's own cache renews only at expiry.
func loadAWSIdentity(ctx context.Context, cfg config.AWS, regionOption string) (awsIdentity, error) {
	options := []func(*awsconfig.LoadOptions) error{
		awsconfig.WithRegion(cfg.Region), awsconfig.WithSharedConfigProfile(cfg.Profile), awsconfig.WithLogger(logging.Nop{}),
		awsconfig.WithRetryMaxAttempts(1), // the cache retries
	}
	if cfg.AccessKeyID != "" {
		options = append(options, awsconfig.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(cfg.AccessKeyID, cfg.SecretAccessKey, cfg.SessionToken)))
	}
	loaded, err := awsconfig.LoadDefaultConfig(ctx, options...)
	if err != nil {
		return awsIdentity{}, &Error{text: "the AWS configuration cannot be loaded: " + clean(err.Error(), nil), hint: "check the profile's name and the AWS_* variables"}
	}
	if loaded.Region == "" {
		return awsIdentity{}, &Error{text: "the AWS region is unknown, because the server's name does not contain one", hint: "set " + regionOption + " or AWS_REGION"}
	}
	provider := loaded.Credentials
	if cfg.RoleARN != "" {
		client := sts.NewFromConfig(loaded, func(o *sts.Options) { o.Region = cmp.Or(cfg.STSRegion, o.Region) })
		provider = stscreds.NewAssumeRoleProvider(client, cfg.RoleARN, func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName = cmp.Or(cfg.RoleSessionName, "walpost")
			o.Duration = time.Hour // the default of STS; the SDK's is 15 minutes
			if cfg.RoleExternalID != "" {
				o.ExternalID = aws.String(cfg.RoleExternalID)
			}
		})
	}
	value, err := provider.Retrieve(ctx)
	return awsIdentity{credentials.StaticCredentialsProvider{Value: value}, loaded.Region}, err
}

// awsHost matches the endpoints of MSK and RDS, and captures the region.
var awsHost = regexp.MustCompile(`\.([a-z]{2,4}(?:-[a-z]+)+-\d+)(?:\.rds)?\.(?:amazonaws\.com(?:\.cn)?|api\.aws|on\.aws)\.?$`)

func regionOf(host string) string {
	if m := awsHost.FindStringSubmatch(host); m != nil {
		return m[1]
	}
	return ""
}
