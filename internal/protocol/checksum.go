package protocol

import "hash/crc32"

// Castagnoli is the CRC32C table used for all stored and transmitted data. It must come from
// crc32.MakeTable, because package crc32 uses hardware acceleration only for that table.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)
