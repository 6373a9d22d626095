package scheduler

import (
	"fmt"
	"os"

	"github.com/xebec-io/xebec/scheduler/internal/profile"
)

// Settings are the profiles and further settings of a KubeSchedulerConfiguration.
type Settings struct{ config profile.Config }

// LoadSettings reads a KubeSchedulerConfiguration file. It fails if the file asks for something that
// the scheduler does not carry out.
func LoadSettings(path string) (*Settings, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	config, err := profile.Parse(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &Settings{config}, nil
}
