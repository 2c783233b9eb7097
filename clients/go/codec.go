package kindred

import (
	"errors"
	"unicode/utf8"
)

// BytesCodec returns a codec that stores bytes as they are.
//
//	pages := kindred.NewBucket[[]byte](client, "pages").WithCodec(kindred.BytesCodec())
func BytesCodec() Codec[[]byte] { return bytesCodec{} }

// TextCodec returns a codec that stores text as UTF-8. Invalid text is an error in both directions.
func TextCodec() Codec[string] { return textCodec{} }

type bytesCodec struct{}

func (bytesCodec) ContentType() string                 { return "" }
func (bytesCodec) Encode(value []byte) ([]byte, error) { return value, nil }

// Decode makes a copy, so that an update's function or a resolver can change the value in place.
func (bytesCodec) Decode(data []byte) ([]byte, error) { return append([]byte{}, data...), nil }

var errInvalidText = errors.New("the text is not valid UTF-8")

type textCodec struct{}

func (textCodec) ContentType() string { return "" }

func (textCodec) Encode(value string) ([]byte, error) {
	if !utf8.ValidString(value) {
		return nil, errInvalidText
	}
	return []byte(value), nil
}

func (textCodec) Decode(data []byte) (string, error) {
	if !utf8.Valid(data) {
		return "", errInvalidText
	}
	return string(data), nil
}
