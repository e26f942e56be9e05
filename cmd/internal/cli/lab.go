package cli

import (
	"context"

	"colod/cmd/internal/admin/vmimport"
	"colod/deploy/lab"
)

// inspectForLab lets colod lab up accept the same images as colod import.
func inspectForLab(ctx context.Context, path string) (lab.ImageFacts, error) {
	image, err := vmimport.Inspect(ctx, path, "")
	if err != nil {
		return lab.ImageFacts{}, err
	}
	return lab.ImageFacts{Format: image.Format, Size: image.Size, Others: image.Others}, nil
}
