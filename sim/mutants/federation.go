package main

// hubMutants make the hub of a federation order deletions that no user asked for.
var hubMutants = []mutant{
	{
		name: "the hub issues a tombstone from its caches",
		file: "addons/federation/internal/hub/objects.go",
		old:  "if slices.ContainsFunc(decision.Writes, plan.Write.Removes) {",
		new:  "if false {",
		by:   test("test/federation", "TestStaleCachesOfTheHubDeleteNothing"),
	},
	{
		name: "a member is removed because the cache lacks its ClusterProfile",
		file: "addons/federation/internal/hub/members.go",
		old:  "metav1.GetOptions{}); !apierrors.IsNotFound(err) {",
		new:  "metav1.GetOptions{}); err != nil && !apierrors.IsNotFound(err) {",
		by:   test("test/federation", "TestStaleCachesOfTheHubDeleteNothing"),
	},
	{
		name: "an object that the hub cannot read counts as deleted",
		file: "addons/federation/internal/hub/view.go",
		old:  "missing != nil && !(ok &&",
		new:  "false && !(ok &&",
		by:   test("test/federation", "TestDeletionWaitsUntilTheHubCanConfirmIt"),
	},
	{
		name: "removing the federated label of a namespace deletes its objects in the members",
		file: "addons/federation/internal/hub/prepare.go",
		old:  "v.uninstalled || namespace != nil && !federated(namespace)",
		new:  "v.uninstalled || namespace != nil && false",
		by:   test("test/federation", "TestMarkingAndUnmarkingStopsNothing"),
	},
	{
		name: "a mistyped name in a Placement deletes the objects of that member",
		file: "addons/federation/internal/hub/prepare.go",
		old:  "in.Members)) > 0 {",
		new:  "in.Members)) < 0 {",
		by:   test("test/federation", "TestAMistypedNameAmongOthersDeletesNothing"),
	},
	{
		name: "what an abandoned workload refers to is deleted",
		file: "addons/federation/internal/hub/objects.go",
		old:  `set("/spec/keep", true)`,
		new:  `set("/spec/keep", false)`,
		by:   test("test/federation", "TestWhatAnAbandonedWorkloadRefersToStays"),
	},
	{
		name: "a Work that was copied from another hub becomes a tombstone",
		file: "addons/federation/internal/plan/decide.go",
		old:  "case old.Hub != in.Hub:",
		new:  "case false:",
		by:   test("addons/federation/internal/plan", "TestWorksFromAnotherHubAreNoReasonToDelete"),
	},
}

// agentMutants make an agent delete or overwrite the wrong object, or miss a deletion.
var agentMutants = []mutant{
	{
		name: "a tombstone deletes the member's own object",
		file: "addons/federation/internal/agent/decide.go",
		old:  "case work.Delete && (!ours ||",
		new:  "case work.Delete && o != nil && !ours:\nreturn remove\ncase work.Delete && (!ours ||",
		by:   test("addons/federation/internal/agent", "TestDecide"),
	},
	{
		name: "the tombstone of a restored hub deletes a later revision",
		file: "addons/federation/internal/agent/decide.go",
		old:  "case work.Delete && known:",
		new:  "case work.Delete && ours:",
		by:   test("addons/federation/internal/agent", "TestDecide"),
	},
	{
		name: "the member's own object is overwritten without takeOver",
		file: "addons/federation/internal/agent/decide.go",
		old:  "case !ours && !work.TakeOver:",
		new:  "case false:",
		by:   test("addons/federation/internal/agent", "TestDecide"),
	},
	{
		name: "the agent deletes an object that has changed since it was read",
		file: "addons/federation/internal/agent/works.go",
		old:  "{UID: &o.UID, ResourceVersion: &o.ResourceVersion}",
		new:  "{UID: &o.UID}",
		by:   test("test/federation", "TestAgentDeletesOnlyTheObjectThatItHasRead"),
	},
	{
		name: "the agent confirms a deletion because its cache lacks the object",
		file: "addons/federation/internal/agent/works.go",
		old:  "if o == nil || next != report && next != apply {",
		new:  "if !spec.Delete && (o == nil || next != report && next != apply) {",
		by:   test("test/federation", "TestAgentDeletesOnlyTheObjectThatItHasRead"),
	},
	{
		name: "the agent deletes an object when its Work vanishes",
		file: "addons/federation/internal/agent/works.go",
		old:  "w.memory.Delete(old.UID)",
		new:  "w.client(&old.Spec).Delete(ctx, old.Spec.Name, metav1.DeleteOptions{})",
		by:   test("test/federation", "TestKeepHoldsForTheChangeThatSetsIt"),
	},
}
