package datatransfer

import "context"

type hadoopVariantsKey struct{}

// WithHadoopVariants returns a context under which the writers of package client make the calls of
// Hadoop's client wherever the two differ. It exists for tests of the servers.
func WithHadoopVariants(ctx context.Context) context.Context {
	return context.WithValue(ctx, hadoopVariantsKey{}, true)
}

// HasHadoopVariants reports whether ctx derives from a result of WithHadoopVariants.
func HasHadoopVariants(ctx context.Context) bool { return ctx.Value(hadoopVariantsKey{}) != nil }

type nativeVariantsKey struct{}

// WithNativeVariants is like WithHadoopVariants, but the writers also append and give up as
// hdfs-native does.
func WithNativeVariants(ctx context.Context) context.Context {
	return context.WithValue(WithHadoopVariants(ctx), nativeVariantsKey{}, true)
}

// HasNativeVariants reports whether ctx derives from a result of WithNativeVariants.
func HasNativeVariants(ctx context.Context) bool { return ctx.Value(nativeVariantsKey{}) != nil }

type colinmarcVariantsKey struct{}

// WithColinmarcVariants is like WithHadoopVariants, but the writers of replicated files make the
// calls of colinmarc/hdfs, which survives no failure of a DataNode.
func WithColinmarcVariants(ctx context.Context) context.Context {
	return context.WithValue(WithHadoopVariants(ctx), colinmarcVariantsKey{}, true)
}

// HasColinmarcVariants reports whether ctx derives from a result of WithColinmarcVariants.
func HasColinmarcVariants(ctx context.Context) bool { return ctx.Value(colinmarcVariantsKey{}) != nil }
