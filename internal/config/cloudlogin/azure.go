package cloudlogin

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
)

var azureService = service{
	name:        "Microsoft Entra ID",
	downHint:    "give walpost a managed or workload identity, or set AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_CLIENT_SECRET, and check that the service is reachable",
	refusedHint: "check AZURE_CLIENT_ID and AZURE_TENANT_ID, and that the identity is assigned to this machine or federated with this service account",
}

// azureToken builds the chain each time, because its own cache renews only minutes before expiry.
func azureToken(scope string) fetchToken {
	return func(ctx context.Context) (string, time.Time, error) {
		chain, err := azidentity.NewDefaultAzureCredential(&azidentity.DefaultAzureCredentialOptions{
			ClientOptions: azcore.ClientOptions{Retry: policy.RetryOptions{MaxRetries: -1}}, // the cache retries
		})
		if err != nil {
			return "", time.Time{}, err
		}
		token, err := chain.GetToken(ctx, policy.TokenRequestOptions{Scopes: strings.Fields(scope)})
		return token.Token, token.ExpiresOn, err
	}
}

// azureDescription returns the reason in an error response of Entra ID or of a managed identity endpoint.
func azureDescription(response *http.Response) string {
	var body struct {
		Description string `json:"error_description"`
		Message     string `json:"message"`
	}
	if data, err := runtime.Payload(response); err != nil || json.Unmarshal(data, &body) != nil {
		return http.StatusText(response.StatusCode)
	}
	return cmp.Or(body.Description, body.Message, http.StatusText(response.StatusCode))
}
