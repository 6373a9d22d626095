package htpasswd

import (
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"
)

func TestVerify(t *testing.T) {
	hashed, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for hash, password := range map[string]string{
		"$apr1$abcdefgh$8nIx0NIQTwPxHZUGp4yyB1": "open sesame, a long password", // by openssl passwd -apr1
		"{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=":     "secret",
		string(hashed):                          "secret",
	} {
		users, err := Parse("# users\nann:" + hash + "\n")
		if err != nil || !Verify(users["ann"], password) || Verify(users["ann"], password+"x") || Verify(users["ann"], "") {
			t.Errorf("%s does not accept just its password: %v", hash, err)
		}
	}
	for _, file := range []string{"", "ann:plain", "ann", "ann:" + strings.Replace(string(hashed), "$04$", "$20$", 1)} {
		if _, err := Parse(file); err == nil {
			t.Errorf("%q is accepted", file)
		}
	}
}
