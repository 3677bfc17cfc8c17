// Loads configuration files with etcd's own loader, so that Cairn's reading of them can be compared with it.
package main

import (
	"encoding/json"
	"os"

	"go.etcd.io/etcd/server/v3/embed"
)

// loadConfigs reads a JSON array of file contents from `list`. For each it prints one line of JSON: the error, or
// some fields of different types.
func loadConfigs(list string) error {
	var files []string
	text, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, &files); err != nil {
		return err
	}
	path, out := list+".yaml", json.NewEncoder(os.Stdout)
	for _, file := range files {
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			return err
		}
		if err := out.Encode(loadConfig(path)); err != nil {
			return err
		}
		// Overwriting the file would make ext4 flush it.
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

func loadConfig(path string) map[string]any {
	config, err := embed.ConfigFromFile(path)
	if err != nil {
		return map[string]any{"error": err.Error()}
	}
	return map[string]any{
		"data-dir":                config.Dir,
		"quota-backend-bytes":     config.QuotaBackendBytes,
		"snapshot-count":          config.SnapshotCount,
		"pre-vote":                config.PreVote,
		"grpc-keepalive-min-time": config.GRPCKeepAliveMinTime,
	}
}
