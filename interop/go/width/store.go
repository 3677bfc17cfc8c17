// Draws the keys and values of the store from a seed.
package main

import (
	"fmt"
	"math/rand/v2"
)

const prefix = "/registry/"

var resources = []string{"pods", "pods", "pods", "configmaps", "secrets", "events", "replicasets"}

// A store describes the keys and values that a seed draws. Every job derives them again, so none needs a file.
type store struct {
	seed uint64
	keys int
	text string
}

func newStore(seed uint64, keys int) store {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789 :,{}\"-./"
	random := rand.New(rand.NewPCG(seed, 0))
	text := make([]byte, 2<<20)
	for i := range text {
		text[i] = letters[random.IntN(len(letters))]
	}
	return store{seed, keys, string(text)}
}

// The keys are written in the order of their numbers, which has nothing to do with their own order.
func (s store) key(n int) string {
	random := rand.New(rand.NewPCG(s.seed, uint64(2*n+1)))
	resource := resources[random.IntN(len(resources))]
	return fmt.Sprintf("%s%s/team-%d/web-%x-%d", prefix, resource, random.IntN(100), random.Uint32(), n)
}

// Values have about 1 kB on average, and one in fifty is several times as long. Like Kubernetes' objects, all begin alike.
func (s store) value(n int) string {
	random := rand.New(rand.NewPCG(s.seed, uint64(2*n+2)))
	length := 200 + random.IntN(1400)
	if random.IntN(50) == 0 {
		length *= 6
	}
	from := random.IntN(len(s.text) - length)
	return "k8s\x00\n\t\n\x02v1\x12\x03Pod" + s.text[from:from+length]
}

// A key that exists, in another order than that of the writes.
func (s store) drawnKey(n int) string {
	return s.key(rand.New(rand.NewPCG(s.seed+1, uint64(n))).IntN(s.keys))
}
