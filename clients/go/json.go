package kindred

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// floatDigits is the number of decimal digits that a float64 always keeps.
	floatDigits = 15
	// jsonDepthMax limits how deep the client looks into a value.
	jsonDepthMax = 128
)

// jsonCodec is the default codec. It follows "JSON values" in docs/reference/clients.md.
type jsonCodec[T any] struct{}

func (jsonCodec[T]) ContentType() string { return "application/json" }

func (jsonCodec[T]) Encode(value T) ([]byte, error) {
	data, err := json.Marshal(value)
	// Marshal doesn't name the field of a NaN, and it replaces invalid UTF-8 with this escape sequence.
	if err != nil || bytes.Contains(data, []byte(`\ufffd`)) || hasHistoricTime(data) {
		if invalid := checkEncodable(reflect.ValueOf(value), "$", 0); invalid != nil && err != nil {
			return nil, fmt.Errorf("%w: %w", invalid, err)
		} else if invalid != nil {
			return nil, invalid
		}
	}
	if string(data) == "null" {
		// Some clients can't return null as a whole value, so store a nil slice or map as an empty one.
		switch v := reflect.ValueOf(value); {
		case v.Kind() == reflect.Slice && !v.Type().Implements(reflect.TypeFor[json.Marshaler]()):
			return json.Marshal(reflect.MakeSlice(v.Type(), 0, 0).Interface())
		case v.Kind() == reflect.Map:
			return json.Marshal(reflect.MakeMap(v.Type()).Interface())
		}
	}
	return data, err
}

var historicTime = regexp.MustCompile(`"[01]\d{3}-\d\d-\d\dT`)

// hasHistoricTime reports whether JSON has a time from before 2000. Its offset may have seconds, which Marshal drops.
func hasHistoricTime(data []byte) bool {
	return (bytes.Contains(data, []byte(`"1`)) || bytes.Contains(data, []byte(`"0`))) && historicTime.Match(data)
}

func (jsonCodec[T]) Decode(data []byte) (T, error) {
	value, err := decodeOwn[T](data)
	if err != nil {
		return decodeTranslated[T](data, err)
	}
	return value, nil
}

func decodeOwn[T any](data []byte) (value T, err error) {
	if !hasLongNumber(data) || !holdsAny(reflect.TypeFor[T](), map[reflect.Type]bool{}) || !json.Valid(data) {
		err = json.Unmarshal(data, &value)
		return value, err
	}
	if err = decodeWithDigits(data, &value); err == nil {
		restoreFloats(reflect.ValueOf(&value), 0)
	}
	return value, err
}

func decodeWithDigits(data []byte, value any) error {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	return decoder.Decode(value)
}

func hasLongNumber(data []byte) bool {
	digits := 0
	for _, c := range data {
		if c < '0' || c > '9' {
			digits = 0
		} else if digits++; digits > floatDigits {
			return true
		}
	}
	return false
}

// holdsAny reports whether a type contains an interface, in which Unmarshal stores every number as a float64.
func holdsAny(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return holdsAny(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if isJSONField(field) && holdsAny(field.Type, seen) {
				return true
			}
		}
	}
	return t.Kind() == reflect.Interface
}

func isJSONField(field reflect.StructField) bool {
	return (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
}

// restoreFloats turns each json.Number in an interface into the usual float64, unless that would round an integer.
func restoreFloats(v reflect.Value, depth int) {
	if depth > jsonDepthMax || v.CanAddr() && v.Addr().Type().Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.Kind() == reflect.Pointer || !v.CanSet() {
			restoreFloats(v.Elem(), depth)
		} else if number, ok := v.Interface().(json.Number); !ok {
			restoreFloats(v.Elem(), depth)
		} else if float, err := number.Float64(); err == nil && keepsDigits(float, string(number)) {
			v.Set(reflect.ValueOf(float))
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			restoreFloats(v.Index(i), depth+1)
		}
	case reflect.Map:
		for key, item := range v.Seq2() {
			settable := reflect.New(item.Type()).Elem()
			settable.Set(item)
			restoreFloats(settable, depth+1)
			v.SetMapIndex(key, settable)
		}
	case reflect.Struct:
		for field, item := range v.Fields() {
			if isJSONField(field) {
				restoreFloats(item, depth+1)
			}
		}
	}
}

// keepsDigits reports whether a number is a decimal, or an integer that Marshal writes back unchanged.
func keepsDigits(float float64, number string) bool {
	written, err := json.Marshal(float)
	return strings.ContainsAny(number, ".eE") || err == nil && string(written) == number
}

// checkEncodable returns an error that names the first field that JSON can't represent.
func checkEncodable(v reflect.Value, path string, depth int) error {
	if depth > 2*jsonDepthMax {
		return fmt.Errorf("%.40s... is nested too deeply", path)
	}
	if at := reflect.Indirect(v); at.IsValid() && at.Type() == reflect.TypeFor[time.Time]() && at.CanInterface() {
		if _, offset := at.Interface().(time.Time).Zone(); offset%60 != 0 {
			return fmt.Errorf("%s has an offset with seconds, which RFC 3339 can't represent; call UTC before you store it", path)
		}
	}
	if !v.IsValid() || v.Type().Implements(reflect.TypeFor[json.Marshaler]()) {
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return fmt.Errorf("%s is not valid UTF-8; store it as a []byte", path)
		}
	case reflect.Float32, reflect.Float64:
		if math.IsNaN(v.Float()) || math.IsInf(v.Float(), 0) {
			return fmt.Errorf("%s is not a finite number", path)
		}
	case reflect.Pointer, reflect.Interface:
		return checkEncodable(v.Elem(), path, depth+1)
	case reflect.Slice, reflect.Array, reflect.Map:
		for key, item := range v.Seq2() {
			at := fmt.Sprintf("%s[%#v]", path, key)
			if err := cmp.Or(checkEncodable(key, at, depth+1), checkEncodable(item, at, depth+1)); err != nil {
				return err
			}
		}
	case reflect.Struct:
		for field, item := range v.Fields() {
			if !isJSONField(field) {
				continue
			}
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if err := checkEncodable(item, path+"."+cmp.Or(name, field.Name), depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}
