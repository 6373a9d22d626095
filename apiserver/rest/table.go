package rest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// transformed responds with one object as a Table or as PartialObjectMetadata.
func (c *call) transformed(code int, o *cache.Object) error {
	switch c.media.as {
	case "Table":
		p := &page{objects: []*cache.Object{o}}
		p.ResourceVersion = fmt.Sprint(int64(o.Revision))
		return c.table(code, p)
	case "PartialObjectMetadata":
		item, err := o.Metadata()
		if err != nil {
			return err
		}
		return c.value(code, item, c.metaKind("PartialObjectMetadata"))
	}
	return statusError(http.StatusNotAcceptable, metav1.StatusReasonNotAcceptable,
		fmt.Sprintf("you requested PartialObjectMetadataList, but the requested object is not a list (%s)", c.resource.Kind))
}

func (c *call) transformedPage(p *page) error {
	switch c.media.as {
	case "Table":
		return c.table(200, p)
	case "PartialObjectMetadataList":
		list := &metav1.PartialObjectMetadataList{ListMeta: p.ListMeta, Items: []metav1.PartialObjectMetadata{}}
		for _, o := range p.objects {
			item, err := o.Metadata()
			if err != nil {
				return err
			}
			item.SetGroupVersionKind(c.metaKind("PartialObjectMetadata"))
			list.Items = append(list.Items, *item)
		}
		return c.value(200, list, c.metaKind("PartialObjectMetadataList"))
	}
	return statusError(http.StatusNotAcceptable, metav1.StatusReasonNotAcceptable,
		fmt.Sprintf("you requested PartialObjectMetadata, but the requested object is a list (%s)", c.resource.List()))
}

func (c *call) metaKind(kind string) schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: metav1.GroupName, Version: c.media.meta, Kind: kind}
}

func (c *call) table(code int, p *page) error {
	o, err := c.tableOptions()
	if err != nil {
		return err
	}
	parts, err := c.tableJSON(p, o, time.Now())
	if err != nil {
		return err
	}
	if c.media.format != codec.YAML {
		return c.write(code, parts...)
	}
	b, err := codec.ToYAML(bytes.Join(parts, nil))
	if err != nil {
		return err
	}
	return c.write(code, b)
}

func (c *call) tableOptions() (*metav1.TableOptions, error) {
	o := &metav1.TableOptions{}
	o.IncludeObject = metav1.IncludeObjectPolicy(c.query.Get("includeObject"))
	if errs := metav1validation.ValidateTableOptions(o); len(errs) > 0 {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("Unable to convert to Table as requested: %v", errs.ToAggregate()))
	}
	return o, nil
}

// defaultColumns are the columns of resources that define none.
var defaultColumns = []metav1.TableColumnDefinition{
	{Name: "Name", Type: "string", Format: "name", Description: metav1.ObjectMeta{}.SwaggerDoc()["name"]},
	{Name: "Created At", Type: "date", Description: metav1.ObjectMeta{}.SwaggerDoc()["creationTimestamp"]},
}

// tableJSON encodes the Table that kubectl get prints, in parts. Only the cells are encoded per
// request; the object in each row uses the cached bytes. That object is the metadata, unless
// includeObject asks for the whole object or for none.
func (c *call) tableJSON(p *page, o *metav1.TableOptions, now time.Time) ([][]byte, error) {
	empty := &metav1.Table{ListMeta: p.ListMeta, Rows: []metav1.TableRow{}}
	if !o.NoHeaders {
		if empty.ColumnDefinitions = c.resource.Columns; c.resource.Cells == nil {
			empty.ColumnDefinitions = defaultColumns
		}
	}
	frame, err := codec.Encode(empty, c.metaKind("Table"), codec.JSON)
	if err != nil {
		return nil, err
	}
	rows := bytes.LastIndexByte(frame, ']') // rows is the last field
	parts := append(make([][]byte, 0, 5*len(p.objects)+2), frame[:rows])
	begin, next := []byte(`{"cells":`), []byte(`,{"cells":`)
	before, encode, after := c.rowObject(o.IncludeObject)
	for _, object := range p.objects {
		cells, err := cellsJSON(c.resource, object, now)
		if err != nil {
			return nil, err
		}
		shared, err := encode(object)
		if err != nil {
			return nil, err
		}
		parts, begin = append(parts, begin, cells, before, shared, after), next
	}
	return append(parts, frame[rows:]), nil
}

func cellsJSON(r *registry.Resource, o *cache.Object, now time.Time) ([]byte, error) {
	obj, err := o.Decoded()
	if err != nil {
		return nil, err
	}
	if r.Cells == nil {
		return json.Marshal([]string{obj.GetName(), obj.GetCreationTimestamp().UTC().Format(time.RFC3339)})
	}
	return json.Marshal(r.Cells(obj, now))
}

// rowObject returns the pieces of a row that follow its cells.
func (c *call) rowObject(include metav1.IncludeObjectPolicy) (before []byte, encode func(*cache.Object) ([]byte, error), after []byte) {
	switch include {
	case metav1.IncludeNone:
		return []byte(`,"object":null`), func(*cache.Object) ([]byte, error) { return nil, nil }, []byte("}")
	case metav1.IncludeObject:
		fields := func(o *cache.Object) ([]byte, error) {
			b, err := o.JSON()
			return bytes.TrimPrefix(b, []byte("{")), err
		}
		return fmt.Appendf(nil, `,"object":%s`, codec.JSONHead(c.kind().ToAPIVersionAndKind())), fields, []byte("}")
	}
	head := codec.JSONHead(c.metaKind("PartialObjectMetadata").ToAPIVersionAndKind())
	return fmt.Appendf(nil, `,"object":%s"metadata":`, head), (*cache.Object).MetadataJSON, []byte("}}")
}
