package kindred

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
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
	var stored, base, result any
	wanted, err := c.roundTrip(resultData)
	err = errors.Join(err, decodeWithDigits(storedData, &stored), decodeWithDigits(baseData, &base), decodeWithDigits(resultData, &result))
	if err != nil {
		return nil, err
	}
	attempt := func(keeps fieldFilter) ([]byte, error) {
		merged, err := keeps.merge(stored, base, result, "$")
		if err != nil || reflect.DeepEqual(merged, result) {
			return resultData, err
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

// A fieldFilter reports whether to keep a stored field that the base lacks.
type fieldFilter func(name string) bool

func (keeps fieldFilter) merge(stored, base, result any, path string) (any, error) {
	if s, b, r, ok := allOfType[map[string]any](stored, base, result); ok {
		return keeps.mergeObjects(s, b, r, path)
	}
	if reflect.DeepEqual(base, result) {
		return stored, nil
	}
	if s, b, r, ok := allOfType[[]any](stored, base, result); ok && len(s) == len(b) {
		return mergeArrays(s, b, r, path)
	}
	return result, nil
}

func allOfType[T any](stored, base, result any) (s, b, r T, ok bool) {
	s, isStored := stored.(T)
	b, isBase := base.(T)
	r, isResult := result.(T)
	return s, b, r, isStored && isBase && isResult
}

func (keeps fieldFilter) mergeObjects(stored, base, result map[string]any, path string) (_ any, err error) {
	merged := maps.Clone(result)
	for name, value := range stored {
		own := ownName(name, stored, base, result)
		before, isKnown := base[own]
		if after, isSet := result[own]; isSet {
			delete(merged, own)
			if merged[name] = after; isKnown {
				if merged[name], err = keeps.merge(value, before, after, path+"."+name); err != nil {
					return nil, err
				}
			}
		} else if _, isRestored := result[name]; !isKnown && !isRestored && keeps(name) {
			merged[name] = value
		}
	}
	return merged, nil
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

// mergeArrays restores the items that the caller didn't change. Items have no identity, so if an item with unknown
// fields is gone and a new one has appeared, there is no way to tell an edit from a replacement.
func mergeArrays(stored, base, result []any, path string) (any, error) {
	text := func(item any) string {
		data, _ := json.Marshal(item) // Decoded JSON can always be encoded.
		return string(data)
	}
	unmatched := map[string][]int{}
	for i, item := range result {
		unmatched[text(item)] = append(unmatched[text(item)], i)
	}
	merged, matches, missing := slices.Clone(result), 0, ""
	for i, item := range stored {
		lost, key := lostField(item, base[i], fmt.Sprintf("%s[%d]", path, i)), text(base[i])
		if len(unmatched[key]) == 0 && lost != "" {
			key = text(item) // The item may have been restored from another sibling.
		}
		if places := unmatched[key]; len(places) > 0 {
			if unmatched[key], matches = places[1:], matches+1; lost != "" {
				merged[places[0]] = item
			}
		} else if lost != "" {
			missing = lost
		}
	}
	if missing != "" && matches < len(result) {
		return nil, fmt.Errorf("the update would lose %s; declare that field without omitempty, or replace the value with Put", missing)
	}
	return merged, nil
}

// lostField returns the path of a stored field that the base lacks or has rounded, or "" if there is none.
func lostField(stored, base any, path string) string {
	switch stored := stored.(type) {
	case map[string]any:
		fields, _ := base.(map[string]any)
		for name, value := range stored {
			if lost := lostField(value, fields[ownName(name, stored, fields)], path+"."+name); lost != "" {
				return lost
			}
		}
	case []any:
		items, _ := base.([]any)
		if len(items) < len(stored) {
			return path
		}
		for i, item := range stored {
			if lost := lostField(item, items[i], fmt.Sprintf("%s[%d]", path, i)); lost != "" {
				return lost
			}
		}
	case nil:
	default:
		number, _ := stored.(json.Number)
		if base == nil || len(number) > floatDigits && base != stored {
			return path
		}
	}
	return ""
}
