package hdfspb

// IsBlockReport marks the message as a msgsize.Report.
func (*BlockReportRequest) IsBlockReport() {}

// IsBlockReport marks the message as a msgsize.Report. A Hadoop DataNode sends all its pending
// changes in one call, however many have piled up.
func (*BlockReceivedAndDeletedRequest) IsBlockReport() {}
