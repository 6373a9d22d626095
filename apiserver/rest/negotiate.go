package rest

import (
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/codec"
)

// media is the negotiated form of a response.
type media struct {
	format codec.Format
	as     string // Table, PartialObjectMetadata or PartialObjectMetadataList; empty: no conversion
	meta   string // the meta.k8s.io version of as: v1 or v1beta1
}

// negotiate picks the supported media type with the highest q in an Accept header, and the first of
// equal ones. Custom resources have no protobuf form, but their PartialObjectMetadata does.
func negotiate(accept string, stream, custom bool) (media, error) {
	if strings.TrimSpace(accept) == "" {
		accept = "*/*"
	}
	type clause struct {
		media
		q float64
	}
	var found []clause
	for part := range strings.SplitSeq(accept, ",") {
		name, params, err := mime.ParseMediaType(part)
		if err != nil {
			continue
		}
		q := 1.0
		if s, ok := params["q"]; ok {
			if q, err = strconv.ParseFloat(s, 64); err != nil || q == 0 {
				continue
			}
		}
		m := media{as: params["as"], meta: params["v"]}
		switch name {
		case "*/*", "application/*", string(codec.JSON):
			m.format = codec.JSON
		case string(codec.YAML):
			m.format = codec.YAML
		case string(codec.Protobuf):
			m.format = codec.Protobuf
		default:
			continue
		}
		if m.as != "" && (params["g"] != metav1.GroupName || m.meta != "v1" && m.meta != "v1beta1") || stream && m.format == codec.YAML || custom && m.as == "" && m.format == codec.Protobuf {
			continue
		}
		switch m.as {
		case "", "PartialObjectMetadata", "PartialObjectMetadataList":
		case "Table":
			if m.format == codec.Protobuf {
				continue
			}
		default:
			continue
		}
		found = append(found, clause{m, q})
	}
	if len(found) == 0 {
		return media{format: codec.JSON}, notAcceptable(stream)
	}
	slices.SortStableFunc(found, func(a, b clause) int {
		switch {
		case a.q > b.q:
			return -1
		case a.q < b.q:
			return 1
		}
		return 0
	})
	return found[0].media, nil
}

func notAcceptable(stream bool) error {
	names := []string{}
	for _, f := range codec.Formats {
		switch {
		case !stream:
			names = append(names, string(f))
		case f != codec.YAML:
			names = append(names, string(f)+";stream=watch")
		}
	}
	return statusError(http.StatusNotAcceptable, metav1.StatusReasonNotAcceptable,
		"only the following media types are accepted: "+strings.Join(names, ", "))
}

// bodyFormat returns the format that a Content-Type header names, or JSON if it is empty.
func bodyFormat(contentType string) (codec.Format, error) {
	if contentType == "" {
		return codec.JSON, nil
	}
	name, _, err := mime.ParseMediaType(contentType)
	if f := codec.Format(name); err == nil && slices.Contains(codec.Formats, f) {
		return f, nil
	}
	names := make([]string, len(codec.Formats))
	for i, f := range codec.Formats {
		names[i] = string(f)
	}
	return "", unsupportedMedia(names)
}

func unsupportedMedia(accepted []string) error {
	return statusError(http.StatusUnsupportedMediaType, metav1.StatusReasonUnsupportedMediaType,
		fmt.Sprintf("the body of the request was in an unknown format - accepted media types include: %v", strings.Join(accepted, ", ")))
}

// onlyTables reports whether a client accepts only Tables.
func onlyTables(accept string) bool {
	for clause := range strings.SplitSeq(accept, ",") {
		if m, err := negotiate(clause, false, false); err == nil && m.as != "Table" {
			return false
		}
	}
	return true
}
