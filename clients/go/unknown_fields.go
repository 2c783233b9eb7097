package kindred

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// keepUnknown adds to the result of an update what T dropped from the stored values, which are sorted oldest first.
//
// It is a three-way merge. The base is a stored value after a round trip through T. Whatever differs between the base
// and the result is the caller's change, and everything else comes from the stored value.
func (c jsonCodec[T]) keepUnknown(result []byte, stored ...[]byte) ([]byte, error) {
	bases := make([][]byte, len(stored))
	for i, data := range slices.Backward(stored) {
		var err error
		if bases[i], err = c.roundTrip(data); err != nil {
			return nil, err
		}
		if len(stored) > 1 && bytes.Equal(bases[i], result) {
			return data, nil // The resolver picked this sibling.
		}
	}
	for i, data := range slices.Backward(stored) {
		if bytes.Equal(data, bases[i]) {
			continue
		}
		var err error
		if result, err = c.restore(data, bases[i], result); err != nil {
			return nil, err
		}
	}
	return result, nil
}

func (c jsonCodec[T]) roundTrip(data []byte) ([]byte, error) {
	value, err := c.Decode(data)
	if err != nil {
		return nil, err
	}
	return c.Encode(value)
}

func (c jsonCodec[T]) restore(storedData, baseData, resultData []byte) ([]byte, error) {
	if hasInvalidText(storedData) {
		return nil, errors.New("the stored value has text that is not valid Unicode, which an update would change; replace the value with Put")
	}
	var stored, base, result any
	wanted, err := c.roundTrip(resultData)
	err = errors.Join(err, decodeWithDigits(storedData, &stored), decodeWithDigits(baseData, &base), decodeWithDigits(resultData, &result))
	if err != nil {
		return nil, err
	}
	attempt := func(keeps fieldFilter) ([]byte, error) {
		merged := keeps.merge(stored, base, result)
		if reflect.DeepEqual(merged, result) {
			return resultData, nil
		}
		data, err := json.Marshal(merged)
		if err != nil {
			return nil, err
		}
		if read, err := c.roundTrip(data); err != nil || !bytes.Equal(read, wanted) {
			return nil, errors.New("the stored value has data that the type can't keep; replace the value with Put")
		}
		return data, nil
	}
	unknown := map[string]bool{}
	if data, err := attempt(func(name string) bool { unknown[name] = true; return true }); err == nil {
		return data, nil
	}
	// A field that changes what T reads isn't unknown. It is an old name that an UnmarshalJSON method still accepts.
	for candidate := range unknown {
		_, err := attempt(func(name string) bool { return name == candidate })
		unknown[candidate] = err == nil
	}
	return attempt(func(name string) bool { return unknown[name] })
}

// escapes matches a surrogate pair, the start of an unpaired surrogate, or the start of any other escape sequence.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]|\\ud[89a-f]|\\.`)

// hasInvalidText reports whether JSON has text that Unmarshal replaces with U+FFFD.
func hasInvalidText(data []byte) bool {
	isUnpaired := func(escape []byte) bool { return len(escape) == len(`\ud8`) }
	return !utf8.Valid(data) || slices.ContainsFunc(escapes.FindAll(data, -1), isUnpaired)
}

// A fieldFilter reports whether to keep a stored field that the base lacks.
type fieldFilter func(name string) bool

func (keeps fieldFilter) merge(stored, base, result any) any {
	if s, b, r, ok := allOfType[map[string]any](stored, base, result); ok {
		return keeps.mergeObjects(s, b, r)
	}
	if reflect.DeepEqual(base, result) {
		return stored
	}
	if s, b, r, ok := allOfType[[]any](stored, base, result); ok && len(s) == len(b) {
		return mergeArrays(s, b, r)
	}
	return result
}

func allOfType[T any](stored, base, result any) (s, b, r T, ok bool) {
	s, isStored := stored.(T)
	b, isBase := base.(T)
	r, isResult := result.(T)
	return s, b, r, isStored && isBase && isResult
}

func (keeps fieldFilter) mergeObjects(stored, base, result map[string]any) any {
	merged := maps.Clone(result)
	for name, value := range stored {
		own := ownName(name, stored, base, result)
		before, isKnown := base[own]
		if after, isSet := result[own]; isSet {
			delete(merged, own)
			if merged[name] = after; isKnown {
				merged[name] = keeps.merge(value, before, after)
			}
		} else if _, isRestored := result[name]; !isKnown && !isRestored && keeps(name) {
			merged[name] = value
		}
	}
	return merged
}

// ownName returns the name under which T writes a stored field, because Unmarshal ignores case.
func ownName(name string, stored map[string]any, written ...map[string]any) string {
	for _, fields := range written {
		if _, found := fields[name]; found {
			return name
		}
		for own := range fields {
			if _, taken := stored[own]; !taken && strings.EqualFold(own, name) {
				return own
			}
		}
	}
	return name
}

// mergeArrays restores the items that the caller didn't change. Items have no identity, so an edited item counts as
// a new one.
func mergeArrays(stored, base, result []any) any {
	text := func(item any) string {
		data, _ := json.Marshal(item) // Decoded JSON can always be encoded.
		return string(data)
	}
	unmatched := map[string][]int{}
	for i, item := range result {
		unmatched[text(item)] = append(unmatched[text(item)], i)
	}
	merged := slices.Clone(result)
	for i, item := range stored {
		lossy, key := losesData(item, base[i]), text(base[i])
		if len(unmatched[key]) == 0 && lossy {
			key = text(item) // The item may have been restored from another sibling.
		}
		if places := unmatched[key]; len(places) > 0 {
			if unmatched[key] = places[1:]; lossy {
				merged[places[0]] = item
			}
		}
	}
	return merged
}

// losesData reports whether the base lacks, has rounded or has translated a stored field.
func losesData(stored, base any) bool {
	switch stored := stored.(type) {
	case map[string]any:
		fields, _ := base.(map[string]any)
		for name, value := range stored {
			if losesData(value, fields[ownName(name, stored, fields)]) {
				return true
			}
		}
	case []any:
		items, _ := base.([]any)
		for i, item := range stored {
			if i >= len(items) || losesData(item, items[i]) {
				return true
			}
		}
	case string:
		return base == nil || isTranslated(stored, base)
	case nil:
	default:
		number, _ := stored.(json.Number)
		return base == nil || len(number) > floatDigits && base != stored
	}
	return false
}
