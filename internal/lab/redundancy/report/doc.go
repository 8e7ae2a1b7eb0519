// Package report renders a comparison of redundancy schemes as a one-screen summary, terminal
// tables, CSV, JSON, and an HTML page with charts. Its inputs are live measurements from
// package result and long-term estimates from package fleet.
//
// The HTML page is self-contained, with no external scripts, fonts or images. Each chart is inline
// SVG with a title, a description and a table of the same numbers. Colors follow the browser's
// light or dark preference.
package report
