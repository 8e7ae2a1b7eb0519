package server

import "redoubt/internal/web/console"

// charts defines the console's charts of the DataNode's recent metrics.
var charts = []console.Chart{
	{
		Title: "Throughput",
		Unit:  "bytes/s",
		Lines: []console.Line{
			{Label: "Read", Metric: "redoubt_datanode_read_bytes_total", Rate: true},
			{Label: "Written", Metric: "redoubt_datanode_written_bytes_total", Rate: true},
		},
	},
	{
		Title: "Replication and balancing",
		Unit:  "bytes/s",
		Lines: []console.Line{
			{Label: "Copied", Metric: "redoubt_datanode_copied_bytes_total", Rate: true},
			{Label: "Moved", Metric: "redoubt_datanode_moved_bytes_total", Rate: true},
		},
	},
	{Title: "Transfers", Lines: []console.Line{{Label: "Active", Metric: "redoubt_datanode_streams"}}},
	{
		Title: "Operations",
		Unit:  "/s",
		Lines: []console.Line{
			{Label: "All", Metric: "redoubt_datanode_op_seconds_count", Rate: true},
			{Label: "Failed", Metric: "redoubt_datanode_op_failures_total", Rate: true},
		},
	},
	{
		Title: "Capacity",
		Unit:  "bytes",
		Lines: []console.Line{{Label: "DFS used", Metric: "redoubt_datanode_volume_used_bytes"}},
	},
	{Title: "Replicas", Lines: []console.Line{{Label: "Total", Metric: "redoubt_datanode_volume_replicas"}}},
	console.MemoryChart,
	console.CPUChart,
}
