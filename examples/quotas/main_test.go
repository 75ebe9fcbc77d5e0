package main

import (
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

func TestCheckSettings(t *testing.T) {
	const url = "postgres://db.internal/api"
	production, sample := options{exportInterval: time.Minute}, options{exportInterval: time.Minute, useSample: true}
	member := cluster.Config{Bind: ":7946", Seeds: []string{"api.internal"}}
	for _, tt := range []struct {
		options     options
		config      cluster.Config
		databaseURL string
		want        string // a part of the error
	}{
		{production, member, url, ""},
		{sample, cluster.Config{}, "", ""},
		{production, member, "", "set DATABASE_URL"},
		{sample, member, url, "remove the flag"},
		{production, cluster.Config{Seeds: member.Seeds}, url, "SHOAL_BIND"},
		{production, cluster.Config{Bind: member.Bind}, url, "SHOAL_SEEDS"},
		{options{}, member, url, "-export-every"},
	} {
		got := ""
		if err := checkSettings(tt.options, tt.config, tt.databaseURL); err != nil {
			got = err.Error()
		}
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("checkSettings(%+v, bind %q, %q) = %q, want %q", tt.options, tt.config.Bind, tt.databaseURL, got, tt.want)
		}
	}
}
