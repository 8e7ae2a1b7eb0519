package interop

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var webSpeed = flag.Int("webhdfs.speed", 0, "measure WebHDFS beside a real Hadoop's and beside our own protocol, so many times by turns; 0: not at all")

const webSpeedMiB = 256 // size of each benchmark file in MiB

// TestWebHDFSSpeed prints the WebHDFS throughput of Redoubt and Hadoop for a large file. Both
// clusters have one DataNode on the same disk, and both are measured with Go's HTTP client.
func TestWebHDFSSpeed(t *testing.T) {
	if *webSpeed == 0 {
		t.Skip("-webhdfs.speed N measures, for some minutes")
	}
	t.Setenv("HADOOP_USER_NAME", "root")
	ours := startRedoubt(t, "--datanodes", "1", "--replication", "1")
	hadoop := startHadoop(t, 1, "-Ddfs.replication=1")
	speeds := map[string][]float64{}
	for round := range *webSpeed + 1 {
		now := map[string]float64{}
		now["Redoubt WebHDFS write"], now["Redoubt WebHDFS read"] = measureWebHDFSThroughput(t, ours.http)
		now["Redoubt native write"], now["Redoubt native read"] = measureRedoubtClientThroughput(t, ours.uri)
		now["Hadoop WebHDFS write"], now["Hadoop WebHDFS read"] = measureWebHDFSThroughput(t, hadoop.http)
		for what, speed := range now {
			if round > 0 { // the first round is a warm-up
				speeds[what] = append(speeds[what], speed)
			}
		}
	}
	middle := func(what string) float64 {
		slices.Sort(speeds[what])
		return speeds[what][len(speeds[what])/2]
	}
	for _, way := range []string{"write", "read"} {
		web := middle("Redoubt WebHDFS " + way)
		t.Logf(
			"%s: %.0f MB/s; native %.0f, ratio %.2f; Hadoop %.0f, ratio %.2f; all %v",
			way,
			web,
			middle("Redoubt native "+way),
			web/middle("Redoubt native "+way),
			middle("Hadoop WebHDFS "+way),
			web/middle("Hadoop WebHDFS "+way),
			speeds,
		)
	}
}

// measureWebHDFSThroughput writes a file and reads it twice, and returns the MB/s of the write and
// of the second read. It avoids io.Discard, whose 8 KiB reads would make the client's system calls
// dominate.
func measureWebHDFSThroughput(t *testing.T, addr string) (write, read float64) {
	at := fmt.Sprintf("http://%s/webhdfs/v1/speed?user.name=root&op=", addr)
	req, err := http.NewRequest("PUT", at+"CREATE&overwrite=true&noredirect=true", nil)
	require.NoError(t, err)
	reply, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	var where struct{ Location string }
	require.NoError(t, json.NewDecoder(reply.Body).Decode(&where))
	reply.Body.Close()
	piece := make([]byte, 1<<20)
	for i := range piece {
		piece[i] = byte(rand.Uint32())
	}
	text, parts := string(piece), make([]io.Reader, webSpeedMiB)
	for i := range parts {
		parts[i] = strings.NewReader(text)
	}
	begun := time.Now()
	req, err = http.NewRequest("PUT", where.Location, io.MultiReader(parts...))
	require.NoError(t, err)
	req.ContentLength = webSpeedMiB << 20
	reply, err = http.DefaultClient.Do(req)
	require.NoError(t, err)
	reply.Body.Close()
	require.Equal(t, http.StatusCreated, reply.StatusCode)
	write = megabytesPerSecondSince(begun)
	for range 2 {
		begun = time.Now()
		reply, err = http.Get(at + "OPEN")
		require.NoError(t, err)
		n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, reply.Body, make([]byte, 512<<10))
		reply.Body.Close()
		require.NoError(t, err)
		require.EqualValues(t, webSpeedMiB<<20, n)
		read = megabytesPerSecondSince(begun)
	}
	return write, read
}

func megabytesPerSecondSince(since time.Time) float64 {
	return webSpeedMiB << 20 / 1e6 / time.Since(since).Seconds()
}

// measureRedoubtClientThroughput returns the write and read speed, in MB/s, of Redoubt's client
// running as a separate process.
func measureRedoubtClientThroughput(t *testing.T, uri string) (write, read float64) {
	bench := exec.Command(
		programPath(t, "fs"),
		"bench",
		"io",
		"-fs",
		uri,
		"--files",
		"1",
		"--mib",
		strconv.Itoa(webSpeedMiB),
		"--replication",
		"1",
		"--reads",
		"2",
	)
	bench.Stderr = os.Stderr
	out, err := bench.Output()
	require.NoError(t, err)
	lines := regexp.MustCompile(`(?m)^ *(?:write|read) +([\d.]+)`).FindAllStringSubmatch(string(out), -1)
	require.Len(t, lines, 3, "%s", out)
	for i, to := range []*float64{&write, &read, &read} {
		gb, err := strconv.ParseFloat(lines[i][1], 64)
		require.NoError(t, err)
		*to = 1000 * gb
	}
	return write, read
}
