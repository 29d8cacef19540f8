// The workloads of shared/codec/benches/throughput.rs with klauspost/reedsolomon.
// Without arguments, it prints the golden vectors of shared/codec/FORMAT.md.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/klauspost/reedsolomon"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func number(position int) int {
	value, err := strconv.Atoi(os.Args[position])
	check(err)
	return value
}

func printVectors() {
	for _, code := range [][2]int{{2, 1}, {3, 1}, {2, 2}, {3, 2}, {4, 2}, {6, 3}, {10, 4}} {
		k, m := code[0], code[1]
		encoder, err := reedsolomon.New(k, m)
		check(err)
		shards := reedsolomon.AllocAligned(k+m, 4)
		for i := range 4 * k {
			shards[i/4][i%4] = byte((i*i*i + 97*i) % 257)
		}
		check(encoder.Encode(shards))
		fmt.Printf("| %d+%d | `%s` |\n", k, m, strings.Trim(fmt.Sprintf("%x", shards[k:]), "[]"))
	}
}

func main() {
	if len(os.Args) == 1 {
		printVectors()
		return
	}
	k, m, size, rounds := number(3), number(4), number(5), number(6)
	var options []reedsolomon.Option
	if os.Args[1] != "gfni" {
		options = append(options, reedsolomon.WithGFNI(false), reedsolomon.WithAVXGFNI(false), reedsolomon.WithAVX512(false))
	}
	encoder, err := reedsolomon.New(k, m, options...)
	check(err)
	shards := reedsolomon.AllocAligned(k+m, size)
	for n, shard := range shards {
		for i := range shard {
			shard[i] = byte((n*size + i) % 251)
		}
	}
	for range rounds {
		if os.Args[2] == "encode" {
			check(encoder.Encode(shards))
		} else {
			shards[0] = shards[0][:0]
			check(encoder.ReconstructData(shards))
		}
	}
	var sum uint32
	for _, shard := range shards {
		for _, value := range shard {
			sum = sum*31 ^ uint32(value)
		}
	}
	fmt.Println(sum)
}
