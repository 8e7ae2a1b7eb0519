package container

// These functions are stubs, since the container image runs only on Linux.

func lockDir(string) (unlock func()) { return func() {} }

func isDirWritable(string) bool { return true }
