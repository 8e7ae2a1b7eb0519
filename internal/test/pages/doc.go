// Package pages tests the examples in the documentation. It contains only tests.
//
// # Shell sessions
//
// Every fenced block of the language "console" is executed. A line that begins with "$ " is a
// command, "> " continues a command, and all other lines are the expected output. In the output,
// "..." matches any text within a line or, alone on a line, any number of lines. Commands that must
// not be executed belong in a block of the language "sh".
//
// The blocks of a page run in order, in one empty directory and a private network namespace, so
// they may use the default ports. The user is ada. The machine's name is laptop, and resolves to
// 127.0.1.1, as on Debian.
//
// A block with a title, such as
//
//	```console title="Terminal 1"
//
// runs in a separate shell with that name. There, the last command of a block may keep running: it
// passes as soon as it has printed the expected output. While it runs, the first line of a later
// block with the same title is typed into it, and the rest of that block is the expected response.
// The line "^C" interrupts the command and waits for it to exit.
//
// With REDOUBT_LONG=1, a page fails if two runs in a row log a warning or an error that it neither
// shows nor provokes.
//
// Four HTML comments control the tests:
//
//   - <!-- eventually --> before a block repeats each of its commands until the output matches.
//   - <!-- provokes: A | B --> anywhere allows the warnings whose messages begin with A or B.
//   - <!-- long --> anywhere skips the page unless REDOUBT_LONG is set.
//   - <!-- needs Hadoop --> anywhere skips the page unless -hadoop is given, as package interop does.
//
// # Excerpts
//
// Code in other languages is quoted from a file that other tests run. A comment before the block
// names the file: <!-- from FILE -->.
package pages
