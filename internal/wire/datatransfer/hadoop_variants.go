package datatransfer

import "context"

// Imitation names the client whose calls the writers of package client make. It exists for tests of
// the servers.
type Imitation uint8

// The clients that a writer can imitate.
const (
	ImitateNone      Imitation = iota
	ImitateHadoop              // Hadoop's client
	ImitateNative              // hdfs-native
	ImitateColinmarc           // colinmarc/hdfs
)

// RecoversLikeHadoop reports whether the client recovers its pipelines as Hadoop's does.
func (i Imitation) RecoversLikeHadoop() bool { return i == ImitateHadoop || i == ImitateNative }

// AppendsWithOldPipeline reports whether the client appends without a new generation stamp or
// pipeline.
func (i Imitation) AppendsWithOldPipeline() bool { return i == ImitateNative || i == ImitateColinmarc }

type imitationKey struct{}

// ImitationOf returns the client that the writers imitate under ctx.
func ImitationOf(ctx context.Context) Imitation {
	imitation, _ := ctx.Value(imitationKey{}).(Imitation)
	return imitation
}

// WithHadoopVariants returns a context under which the writers of package client make the calls of
// Hadoop's client wherever the two differ.
func WithHadoopVariants(ctx context.Context) context.Context {
	return context.WithValue(ctx, imitationKey{}, ImitateHadoop)
}

// HasHadoopVariants reports whether the writers imitate any client under ctx.
func HasHadoopVariants(ctx context.Context) bool { return ImitationOf(ctx) != ImitateNone }

// WithNativeVariants is like WithHadoopVariants, but the writers also append and give up as
// hdfs-native does.
func WithNativeVariants(ctx context.Context) context.Context {
	return context.WithValue(ctx, imitationKey{}, ImitateNative)
}

// WithColinmarcVariants is like WithHadoopVariants, but the writers of replicated files make the
// calls of colinmarc/hdfs, which survives no failure of a DataNode.
func WithColinmarcVariants(ctx context.Context) context.Context {
	return context.WithValue(ctx, imitationKey{}, ImitateColinmarc)
}
