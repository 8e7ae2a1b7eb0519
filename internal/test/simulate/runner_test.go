package simulate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"redoubt/internal/lab/workload"
)

func TestCreateIsExcusedOnlyByCrashUnderColinmarc(t *testing.T) {
	runFaultLab(t, Config{}, func(lab *faultLab) {
		r := &runner{plan: &Plan{Shape: Shape{ColinmarcCalls: true}}, cluster: lab.Cluster}
		isExcused := func(scheme string, serving []*incarnation) bool {
			return r.excusesCreate(workload.Op{Kind: workload.Create}, workload.Result{Scheme: scheme}, serving)
		}
		before := r.listServingDataNodes()
		assert.False(lab.t, isExcused("replicas-3", before), "before the crash")

		lab.restartProcess(lab.DataNodes[0])
		time.Sleep(10 * time.Second)
		assert.True(lab.t, isExcused("replicas-3", before), "across the crash")
		assert.False(lab.t, isExcused("xor-2-1", before), "erasure-coded")
		assert.False(lab.t, isExcused("replicas-3", r.listServingDataNodes()), "after the restart")

		r.plan.Shape.ColinmarcCalls = false
		assert.False(lab.t, isExcused("replicas-3", before), "another client")
	})
}
