package kindred

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	// A stored time may omit the seconds on the full minute. Java also writes the seconds of an offset, and a region.
	javaTime = regexp.MustCompile(`^(\d{4}-\d\d-\d\dT\d\d:\d\d)(:[\d.]+)?(Z|[+-]\d\d:\d\d)(:\d\d)?(?:\[[^]]+])?$`)
	// Every part of a negative duration has a sign.
	javaDuration = regexp.MustCompile(`^PT(?:(?:\d+H)?(?:\d+M)?(?:[\d.]+S)?|(?:-\d+H)?(?:-\d+M)?(?:-[\d.]+S)?)$`)
)

// decodeTranslated decodes a value again after encoding/json has rejected it with the given error.
func decodeTranslated[T any](data []byte, rejection error) (value T, err error) {
	var tree any
	if !json.Valid(data) || decodeWithDigits(data, &tree) != nil {
		return value, rejection
	}
	t := translator{timePaths: map[string]string{}}
	tree, err = t.translate(tree, reflect.TypeFor[T](), "$"), rejection
	if t.changed {
		if data, err = json.Marshal(tree); err == nil {
			value, err = decodeOwn[T](data)
		}
	}
	if invalid, ok := errors.AsType[*time.ParseError](err); ok && t.timePaths[invalid.Value] != "" {
		err = fmt.Errorf("%s: %w", t.timePaths[invalid.Value], err)
	}
	return value, err
}

// A translator rewrites the times, durations and bytes that other clients write into the forms that encoding/json reads.
// It follows the Go type, so that a string that only looks like a time stays unchanged.
type translator struct {
	changed bool
	// timePaths has the path of each time by its text, because the error for an invalid time doesn't name the field.
	timePaths map[string]string
}

// translate returns decoded JSON in the form that the type reads. It modifies arrays and objects in place.
func (t *translator) translate(value any, target reflect.Type, path string) any {
	for target.Kind() == reflect.Pointer {
		target = target.Elem()
	}
	var own any
	var ok bool
	switch {
	case target == reflect.TypeFor[time.Time]():
		t.timePaths[fmt.Sprint(value)] = path
		own, ok = ownTime(value)
	case target == reflect.TypeFor[time.Duration]():
		own, ok = ownDuration(value)
	case reflect.PointerTo(target).Implements(reflect.TypeFor[json.Unmarshaler]()):
	case target.Kind() == reflect.Slice || target.Kind() == reflect.Array:
		items, _ := value.([]any)
		for i, item := range items {
			if unsigned, isSigned := ownByte(item); isSigned && target.Elem() == reflect.TypeFor[byte]() {
				items[i], t.changed = unsigned, true
			} else {
				items[i] = t.translate(item, target.Elem(), fmt.Sprintf("%s[%d]", path, i))
			}
		}
	case target.Kind() == reflect.Map:
		members, _ := value.(map[string]any)
		for name, member := range members {
			members[name] = t.translate(member, target.Elem(), path+"."+name)
		}
	case target.Kind() == reflect.Struct:
		members, _ := value.(map[string]any)
		for name, member := range members {
			if field := fieldType(target, name); field != nil {
				members[name] = t.translate(member, field, path+"."+name)
			}
		}
	}
	if !ok {
		return value
	}
	t.changed = true
	return own
}

// fieldType returns the type of the field that Unmarshal fills from a member, or nil if there is none.
func fieldType(target reflect.Type, member string) (folded reflect.Type) {
	for _, field := range reflect.VisibleFields(target) {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" {
			name = field.Name
		}
		if !isJSONField(field) || !strings.EqualFold(name, member) {
			continue
		}
		if name == member {
			return field.Type
		}
		if folded == nil {
			folded = field.Type
		}
	}
	return folded
}

// ownTime converts a time from Java that isn't in RFC 3339 format.
func ownTime(value any) (string, bool) {
	text, _ := value.(string)
	parts := javaTime.FindStringSubmatch(text)
	if parts == nil {
		return "", false
	}
	minute, seconds, offset, offsetSeconds := parts[1], parts[2], parts[3], parts[4]
	if seconds == "" {
		seconds = ":00"
	}
	if offsetSeconds == "" {
		own := minute + seconds + offset
		return own, own != text
	}
	// RFC 3339 has no such offset, so only UTC keeps the instant.
	parsed, err := time.Parse("2006-01-02T15:04:05Z07:00:00", minute+seconds+offset+offsetSeconds)
	return parsed.UTC().Format(time.RFC3339Nano), err == nil
}

// ownDuration converts Java's ISO 8601 text or Rust's object, unless the duration is too long for a time.Duration.
func ownDuration(value any) (time.Duration, bool) {
	var text string
	switch value := value.(type) {
	case string:
		if javaDuration.MatchString(value) {
			text = strings.ToLower(strings.ReplaceAll(value[len("PT"):], "-", ""))
		}
		if strings.HasPrefix(value, "PT-") {
			text = "-" + text
		}
	case map[string]any:
		seconds, hasSeconds := value["secs"].(json.Number)
		nanos, hasNanos := value["nanos"].(json.Number)
		if hasSeconds && hasNanos {
			text = fmt.Sprintf("%ss%sns", seconds, nanos)
		}
	}
	duration, err := time.ParseDuration(text)
	return duration, err == nil
}

// ownByte converts one of Java's negative bytes.
func ownByte(value any) (byte, bool) {
	number, _ := value.(json.Number)
	signed, err := strconv.Atoi(string(number))
	return byte(signed), err == nil && signed < 0 && signed >= math.MinInt8
}
