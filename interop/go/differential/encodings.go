// Encodes a request in the ways that protobuf permits but no encoder of etcd uses, and in some that only the decoder of
// etcd 3.7 (protobuf-go) or only that of 3.5 and 3.6 (gogo) accepts.
package main

import (
	"bytes"
	"slices"

	wire "google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

type oddEncoder struct {
	*generator
	// percent is the chance of each oddity.
	percent int
	// forGogo selects the oddities that only gogo accepts, instead of those that only protobuf-go accepts.
	forGogo bool
	// hasDefaults writes every field that has its default value, as some clients do.
	hasDefaults bool
}

func (e oddEncoder) odd() bool { return e.chance(e.percent) }

func (e oddEncoder) message(m protoreflect.Message) []byte { return slices.Concat(e.fields(m)...) }

// fields returns the encoding of each field, and of some unknown ones.
func (e oddEncoder) fields(m protoreflect.Message) (fields [][]byte) {
	described := m.Descriptor().Fields()
	for i := range described.Len() {
		field := described.Get(i)
		var out []byte
		switch {
		case field.IsList():
			for j := range m.Get(field).List().Len() {
				out = append(out, e.delimited(field.Number(), e.message(m.Get(field).List().Get(j).Message()))...)
			}
		case m.Has(field) || (!field.HasPresence() && (e.hasDefaults || e.odd())):
			out = append(e.overridden(field), e.singular(field, m.Get(field))...)
		}
		if !e.forGogo && e.odd() && e.chance(20) {
			out = append(append(out, e.tag(field.Number(), wire.Fixed32Type)...), 1, 2, 3, 4)
		}
		fields = append(fields, out)
	}
	if e.odd() {
		fields = append(fields, e.unknown(0))
	}
	if e.odd() {
		e.rng.Shuffle(len(fields), func(i, j int) { fields[i], fields[j] = fields[j], fields[i] })
	}
	return fields
}

// overridden may return an earlier value of the field, or of another case of its oneof.
func (e oddEncoder) overridden(field protoreflect.FieldDescriptor) []byte {
	if !e.odd() {
		return nil
	}
	if oneof := field.ContainingOneof(); oneof != nil {
		field = oneof.Fields().Get(e.rng.Intn(oneof.Fields().Len()))
	}
	switch field.Kind() {
	case protoreflect.MessageKind:
		return e.delimited(field.Number(), nil)
	case protoreflect.BytesKind, protoreflect.StringKind:
		return e.delimited(field.Number(), []byte("zz"))
	}
	return append(e.tag(field.Number(), wire.VarintType), 1)
}

func (e oddEncoder) singular(field protoreflect.FieldDescriptor, value protoreflect.Value) []byte {
	var number uint64
	switch field.Kind() {
	case protoreflect.MessageKind:
		fields := e.fields(value.Message())
		if !e.odd() {
			return e.delimited(field.Number(), slices.Concat(fields...))
		}
		// protobuf-go merges the two parts. In a oneof, gogo keeps only the second.
		at := e.rng.Intn(len(fields) + 1)
		return append(e.delimited(field.Number(), slices.Concat(fields[:at]...)), e.delimited(field.Number(), slices.Concat(fields[at:]...))...)
	case protoreflect.BytesKind:
		return e.delimited(field.Number(), value.Bytes())
	case protoreflect.StringKind:
		return e.delimited(field.Number(), []byte(value.String()))
	case protoreflect.BoolKind:
		if number = wire.EncodeBool(value.Bool()); e.odd() {
			number <<= e.rng.Intn(64)
		}
	case protoreflect.EnumKind:
		if number = uint64(value.Enum()); e.odd() {
			number = uint64(uint32(number)) | uint64(e.rng.Intn(2))<<40
		}
	case protoreflect.Uint64Kind:
		number = value.Uint()
	default:
		number = uint64(value.Int())
	}
	return append(e.tag(field.Number(), wire.VarintType), e.varint(number)...)
}

func (e oddEncoder) unknown(depth int) []byte {
	number := []wire.Number{15, 99, 19_000, 1<<29 - 1}[e.rng.Intn(4)]
	if e.forGogo && depth > 0 && e.odd() {
		number = 0
	}
	switch e.rng.Intn(5) {
	case 0:
		return append(e.tag(number, wire.VarintType), e.varint(e.rng.Uint64())...)
	case 1:
		return append(e.tag(number, wire.Fixed32Type), make([]byte, 4)...)
	case 2:
		return append(e.tag(number, wire.Fixed64Type), make([]byte, 8)...)
	case 3:
		return e.delimited(number, e.smallValue())
	}
	end := number
	if e.forGogo && e.odd() {
		end = 1
	}
	return slices.Concat(e.tag(number, wire.StartGroupType), e.unknown(depth+1), e.tag(end, wire.EndGroupType))
}

func (e oddEncoder) delimited(number wire.Number, body []byte) []byte {
	return slices.Concat(e.tag(number, wire.BytesType), e.varint(uint64(len(body))), body)
}

func (e oddEncoder) tag(number wire.Number, kind wire.Type) []byte {
	tag := wire.EncodeTag(number, kind)
	if e.forGogo && e.odd() {
		tag |= 1 << 40 // gogo truncates a field number to 32 bits.
	}
	return e.varint(tag)
}

func (e oddEncoder) varint(value uint64) []byte {
	out := wire.AppendVarint(nil, value)
	if len(out) < 10 && e.odd() {
		out[len(out)-1] |= 0x80
		out = append(append(out, bytes.Repeat([]byte{0x80}, e.rng.Intn(10-len(out)))...), 0)
	}
	if len(out) == 10 && e.forGogo && e.odd() {
		out[9] |= 0x7e // gogo ignores the bits above 64.
	}
	return out
}
