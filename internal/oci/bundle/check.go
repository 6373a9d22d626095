//go:build linux && !client

package bundle

// Check reports whether [Find] has a runtime to return, without unpacking anything.
func Check(override string) error {
	if override == "" && archive != "" {
		return nil
	}
	_, err := Find(override, "")
	return err
}
