package keyserver

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBodyIsBoundedBeforeItIsDecoded(t *testing.T) {
	r := newTestServer(t)
	w := r.sendRequest("hdfs POST key/k/_reencryptbatch [" + strings.Repeat("{},", 100_000) + "{}]")
	require.Equal(t, http.StatusBadRequest, w.Code)
	require.Contains(t, w.Body.String(), "the request is too large")

	edek := `{"versionName":"k@0","iv":"` + zeroes + `","encryptedKeyVersion":{"name":"k","versionName":"EEK","material":"` + zeroes + `"}}`
	w = r.sendRequest("hdfs POST key/k/_reencryptbatch [" + strings.Repeat(edek+",", maxEDEKsPerRequest-1) + edek + "]")
	require.Equal(t, http.StatusOK, w.Code, "Hadoop's largest batch")
}

func TestRepeatedKeyNamesCannotMultiplyMetadata(t *testing.T) {
	r := newTestServer(t)
	long := strings.Repeat("x", maxBody/10)
	for name, field := range map[string]string{"a": `"description":"` + long + `"`, "b": `"attributes":{"a":"` + long + `"}`} {
		require.Equal(t, http.StatusCreated, r.sendRequest(`admin POST keys {"name":"`+name+`",`+field+`}`).Code)
		require.Equal(t, http.StatusOK, r.sendRequest("admin GET keys/metadata?"+strings.Repeat("&key="+name, 2)).Code)
		require.Equal(t, http.StatusBadRequest, r.sendRequest("admin GET keys/metadata?"+strings.Repeat("&key="+name, 11)).Code)
	}
}
