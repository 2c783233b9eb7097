package kindred

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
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
		foreign := map[string]bool{}
		for other := range stored {
			if other != i {
				noteArrayItems(stored[other], foreign)
				noteArrayItems(bases[other], foreign)
			}
		}
		var err error
		if result, err = c.restore(data, bases[i], result, foreign); err != nil {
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

func (c jsonCodec[T]) restore(storedData, baseData, resultData []byte, foreign map[string]bool) ([]byte, error) {
	if hasInvalidText(storedData) {
		return nil, wouldLose("the stored value has text that is not valid Unicode, which an update would change; replace the value with Put")
	}
	var stored, base, result any
	wanted, err := c.roundTrip(resultData)
	err = errors.Join(err, decodeWithDigits(storedData, &stored), decodeWithDigits(baseData, &base), decodeWithDigits(resultData, &result))
	if err != nil {
		return nil, err
	}
	attempt := func(keeps func(name string) bool) ([]byte, error) {
		m := merger{keeps: keeps, foreign: foreign}
		merged := m.merge(stored, base, result, "$")
		if m.loss != "" {
			return nil, wouldLose(m.loss + "; add, remove and edit array items in separate updates, or replace the value with Put")
		}
		if reflect.DeepEqual(merged, result) {
			return resultData, nil
		}
		data, err := json.Marshal(merged)
		if err != nil {
			return nil, err
		}
		if read, err := c.roundTrip(data); err != nil || !bytes.Equal(read, wanted) {
			return nil, wouldLose("the stored value has data that the type can't keep; replace the value with Put")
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

func wouldLose(message string) error {
	return rejection(operation{name: "update", write: true}, codes.FailedPrecondition, ReasonUnspecified, message, nil)
}

// escapes matches a surrogate pair, the start of an unpaired surrogate, or the start of any other escape sequence.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]|\\ud[89a-f]|\\.`)

// hasInvalidText reports whether JSON has text that Unmarshal replaces with U+FFFD.
func hasInvalidText(data []byte) bool {
	isUnpaired := func(escape []byte) bool { return len(escape) == len(`\ud8`) }
	return !utf8.Valid(data) || slices.ContainsFunc(escapes.FindAll(data, -1), isUnpaired)
}

// A merger restores one stored value.
type merger struct {
	// keeps reports whether to keep a stored field that the base lacks.
	keeps func(name string) bool
	// foreign holds the array items of the other siblings, which aren't edits of this sibling's items.
	foreign map[string]bool
	// loss describes stored data that the merge can't keep.
	loss string
}

func (m *merger) merge(stored, base, result any, path string) any {
	if s, b, r, ok := allOfType[map[string]any](stored, base, result); ok {
		return m.mergeObjects(s, b, r, path)
	}
	if reflect.DeepEqual(base, result) {
		return stored
	}
	if s, b, r, ok := allOfType[[]any](stored, base, result); ok && len(s) == len(b) {
		return m.mergeArrays(s, b, r, path)
	} else if ok && slices.ContainsFunc(s, func(item any) bool {
		return !slices.ContainsFunc(b, func(known any) bool { return !losesData(item, known) })
	}) {
		m.loss = "the type drops items of " + path
	}
	return result
}

func allOfType[T any](stored, base, result any) (s, b, r T, ok bool) {
	s, isStored := stored.(T)
	b, isBase := base.(T)
	r, isResult := result.(T)
	return s, b, r, isStored && isBase && isResult
}

func (m *merger) mergeObjects(stored, base, result map[string]any, path string) any {
	merged := maps.Clone(result)
	for name, value := range stored {
		own := ownName(name, stored, base, result)
		before, isKnown := base[own]
		if after, isSet := result[own]; isSet {
			delete(merged, own)
			_, isObject := value.(map[string]any)
			if isObject && !isKnown {
				before = map[string]any{} // T omits the object while its known fields are zero.
			}
			if merged[name] = after; isKnown || isObject {
				merged[name] = m.merge(value, before, after, path+"."+name)
			}
		} else if _, isRestored := result[name]; !isKnown && !isRestored && m.keeps(name) {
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

func textOf(item any) string {
	data, _ := json.Marshal(item) // Decoded JSON can always be encoded.
	return string(data)
}

// noteArrayItems adds the text of every array item in a JSON value, at any depth.
func noteArrayItems(data []byte, texts map[string]bool) {
	var note func(value any)
	note = func(value any) {
		items, _ := value.([]any)
		for _, item := range items {
			texts[textOf(item)] = true
			note(item)
		}
		fields, _ := value.(map[string]any)
		for _, field := range fields {
			note(field)
		}
	}
	var value any
	_ = decodeWithDigits(data, &value) // The codec has already decoded this data.
	note(value)
}

// mergeArrays restores the items that the caller didn't change, wherever they have moved. Items have no identity, so an
// edited item is recognized only at its old index in an array of the same length.
func (m *merger) mergeArrays(stored, base, result []any, path string) any {
	merged, aligned := slices.Clone(result), len(stored) == len(result)
	// Equal items can differ in their unknown fields, so an item that is still in its place goes first.
	stayed := func(i int) bool { return aligned && reflect.DeepEqual(base[i], result[i]) }
	free := map[string][]int{}
	for i, item := range result {
		if !stayed(i) {
			free[textOf(item)] = append(free[textOf(item)], i)
		}
	}
	var gone []int
	placed := map[string][]any{}
	for i, item := range stored {
		known := textOf(base[i])
		key, place := known, i
		if !stayed(i) {
			if len(free[key]) == 0 {
				key = textOf(item) // The item may have been restored from another sibling.
			}
			if len(free[key]) == 0 {
				gone = append(gone, i)
				continue
			}
			place, free[key] = free[key][0], free[key][1:]
		}
		merged[place], placed[known] = item, append(placed[known], item)
	}
	added := map[int]bool{}
	for text, places := range free {
		for _, place := range places {
			if !m.foreign[text] {
				added[place] = true
			}
		}
	}
	gone = slices.DeleteFunc(gone, func(i int) bool {
		edited := aligned && added[i]
		if edited {
			merged[i] = m.merge(stored[i], base[i], result[i], fmt.Sprintf("%s[%d]", path, i))
			delete(added, i)
		}
		return edited
	})
	for _, i := range gone {
		differs := func(twin any) bool { return !reflect.DeepEqual(twin, stored[i]) }
		if slices.ContainsFunc(placed[textOf(base[i])], differs) {
			m.loss = fmt.Sprintf("%s[%d] differs from another item only in content that the type doesn't know", path, i)
		} else if len(added) > 0 && losesData(stored[i], base[i]) {
			m.loss = fmt.Sprintf("%s[%d] has content that the type doesn't know, and was either edited or removed", path, i)
		}
	}
	return merged
}

// losesData reports whether the base lacks or has changed a part of the stored value, other than in its notation.
func losesData(stored, base any) bool {
	switch stored := stored.(type) {
	case map[string]any:
		fields, _ := base.(map[string]any)
		for name, value := range stored {
			if losesData(value, fields[ownName(name, stored, fields)]) {
				return true
			}
		}
		return false
	case []any:
		items, _ := base.([]any)
		for i, item := range stored {
			if i >= len(items) || losesData(item, items[i]) {
				return true
			}
		}
		return false
	case string:
		text, _ := base.(string)
		storedTime, storedErr := time.Parse(time.RFC3339, stored)
		baseTime, baseErr := time.Parse(time.RFC3339, text)
		return base != stored && (storedErr != nil || baseErr != nil || !storedTime.Equal(baseTime))
	case json.Number:
		number, _ := base.(json.Number)
		storedNumber, _, storedErr := big.ParseFloat(string(stored), 10, numberBits, big.ToNearestEven)
		baseNumber, _, baseErr := big.ParseFloat(string(number), 10, numberBits, big.ToNearestEven)
		return number != stored && (storedErr != nil || baseErr != nil || storedNumber.Cmp(baseNumber) != 0)
	}
	return stored != nil && base != stored
}

// numberBits is the precision with which two notations of a number are compared.
const numberBits = 1024
