package main

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// addConfirmation adds --yes, and returns the function that asks the user unless it is given.
func addConfirmation(c *cobra.Command) func() error {
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return func() error {
		if *yes {
			return nil
		}
		fmt.Fprint(c.OutOrStdout(), "Continue? [y/N] ")
		typed := make(chan string, 1)
		go func() {
			line, _ := bufio.NewReader(c.InOrStdin()).ReadString('\n') // the end of the input is a no
			typed <- strings.ToLower(strings.TrimSpace(line))
		}()
		select {
		case line := <-typed:
			if slices.Contains([]string{"y", "yes"}, line) {
				return nil
			}
		case <-c.Context().Done():
		}
		return errors.New("not confirmed, so nothing was changed; in scripts, use --yes")
	}
}
