package protocol

// SoftwareVersion is the version that NameNodes and DataNodes report. It begins with the Hadoop
// version whose protocols they implement, because Hadoop DataNodes reject a NameNode whose version
// is too old or cannot be compared with their own.
const SoftwareVersion = "3.4.3-redoubt"
