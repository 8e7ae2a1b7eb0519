package server

import "redoubt/internal/web/console"

// clientProtocolLabel is the metric label that limits a chart to the RPCs of clients, not
// DataNodes.
var clientProtocolLabel = []string{"protocol", "ClientProtocol"}

// consoleCharts are the web console's charts of the NameNode's metrics of the last few hours.
var consoleCharts = []console.Chart{
	{
		Title: "RPC rate",
		Unit:  "/s",
		Lines: []console.Line{
			{Label: "All", Metric: "redoubt_rpc_call_seconds_count", Labels: clientProtocolLabel, Rate: true},
			{Label: "Failed", Metric: "redoubt_rpc_call_failures_total", Labels: clientProtocolLabel, Rate: true},
		},
	},
	{
		Title: "RPC latency",
		Unit:  "seconds",
		Lines: []console.Line{{
			Label:  "Mean",
			Metric: "redoubt_rpc_call_seconds_sum",
			Labels: clientProtocolLabel,
			Per:    "redoubt_rpc_call_seconds_count",
		}},
	},
	{
		Title: "Edit log rate",
		Unit:  "/s",
		Lines: []console.Line{
			{Label: "Transactions", Metric: "redoubt_namenode_journal_transactions_total", Rate: true},
			{Label: "Syncs", Metric: "redoubt_namenode_journal_batches_total", Rate: true},
		},
	},
	{
		Title: "Edit log sync latency",
		Unit:  "seconds",
		Lines: []console.Line{{
			Label:  "Mean",
			Metric: "redoubt_namenode_journal_sync_seconds_sum",
			Per:    "redoubt_namenode_journal_sync_seconds_count",
		}},
	},
	{
		Title: "Capacity",
		Unit:  "bytes",
		Lines: []console.Line{
			{Label: "DFS used", Metric: "redoubt_namenode_capacity_bytes", Labels: []string{"kind", "used"}},
		},
	},
	{
		Title: "Files and blocks",
		Lines: []console.Line{
			{Label: "Files", Metric: "redoubt_namenode_objects", Labels: []string{"kind", "file"}},
			{Label: "Blocks", Metric: "redoubt_namenode_objects", Labels: []string{"kind", "block"}},
		},
	},
	{
		Title: "Low-redundancy blocks",
		Lines: []console.Line{
			{
				Label:  "Under-replicated",
				Metric: "redoubt_namenode_blocks",
				Labels: []string{"state", "low_redundancy"},
			},
			{
				Label:  "Pending reconstruction",
				Metric: "redoubt_namenode_blocks",
				Labels: []string{"state", "pending_repair"},
			},
			{Label: "Missing", Metric: "redoubt_namenode_blocks", Labels: []string{"state", "missing"}},
			{
				Label:  "On down DataNodes",
				Metric: "redoubt_namenode_blocks",
				Labels: []string{"state", "on_down_datanodes"},
			},
		},
	},
	{
		Title: "DataNodes",
		Lines: []console.Line{
			{Label: "Live", Metric: "redoubt_namenode_datanodes", Labels: []string{"state", "live"}},
			{Label: "Down", Metric: "redoubt_namenode_datanodes", Labels: []string{"state", "down"}},
			{Label: "Dead", Metric: "redoubt_namenode_datanodes", Labels: []string{"state", "dead"}},
		},
	},
	console.MemoryChart,
	console.CPUChart,
}
