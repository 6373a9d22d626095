package diagnose

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

const (
	quorumLost            = "QuorumLost"
	diskFull              = "DiskFull"
	componentFailing      = "ComponentFailing"
	certificateNotRenewed = "CertificateNotRenewed"
)

// controlPlane returns the faults of the masters. A lost quorum comes first.
func (q *inquiry) controlPlane() (causes []*cause) {
	if q.masters != nil {
		return *q.masters
	}
	q.masters = &causes
	masters, err := clusterapi.Masters(q.ctx, q.api)
	if err != nil {
		q.failed("the masters' reports", "", err)
		return nil
	}
	q.succeeded++
	for _, f := range masterFindings(masters) {
		f.Next = cmp.Or(f.Next, "xebec status")
		causes = append(causes, q.likely(f)...)
	}
	return causes
}

func masterFindings(masters []clusterapi.Master) (findings []Finding) {
	slices.SortFunc(masters, func(a, b clusterapi.Master) int { return cmp.Compare(a.Name, b.Name) })
	var votes membership.Votes
	var silent []string
	for _, m := range masters {
		if !m.Learner {
			votes = votes.With(m.Report != nil)
		}
		if m.Report == nil {
			silent = append(silent, cmp.Or(m.Name, m.Address)+": "+m.Error)
		}
	}
	// A ready API proves a quorum, even if its master cannot reach the APIs of the others.
	serving := slices.ContainsFunc(masters, func(m clusterapi.Master) bool { return m.Report != nil && m.Report.NotReady == "" })
	leading := slices.ContainsFunc(masters, func(m clusterapi.Master) bool { return m.Report != nil && (m.Report.Leader != 0 || m.ID == 0) })
	if !serving && (!votes.Enough() || !leading) {
		f := Finding{
			Code: quorumLost, Certain: !votes.Enough(), Evidence: append([]string{votes.String()}, silent...),
			Cause: "The store has no quorum, so nothing in the cluster can change. Running pods go on.",
		}
		if f.Certain {
			f.Evidence = append(f.Evidence, "bring the masters back; if they are lost for good, run xebec recover on a surviving master")
		} else {
			f.Cause = "The store has no leader, although enough masters respond. They may not reach one another."
		}
		return []Finding{f}
	}
	for _, m := range masters {
		name := cmp.Or(m.Name, m.Address)
		switch {
		case m.Report == nil:
			findings = append(findings, Finding{
				Code: "MasterUnreachable", Certain: true, Cause: fmt.Sprintf("Master %s does not respond.", name), Evidence: []string{m.Error, votes.String()},
			})
			continue
		case m.Report.NotReady != "":
			findings = append(findings, Finding{
				Code: "MasterNotReady", Certain: true, Cause: fmt.Sprintf("The API of master %s is not ready.", name), Evidence: []string{m.Report.NotReady},
			})
		}
		for _, c := range m.Report.Components {
			if c.Problem == "" {
				continue
			}
			f := Finding{Code: componentFailing, Certain: true, Cause: fmt.Sprintf("Component %s of master %s is failing.", c.Name, name), Evidence: []string{c.String()}}
			if c.Name == "certificates" {
				f.Code, f.Cause = certificateNotRenewed, fmt.Sprintf("The certificates of master %s cannot be renewed or loaded.", name)
				f.Evidence, f.Next = append(f.Evidence, "run the next command on "+name), "sudo xebec certs"
			} else if c.Name == clusterapi.DiskComponent {
				f.Code, f.Cause = diskFull, fmt.Sprintf("The disk of master %s is full.", name)
			} else if c.Advisory {
				f.Severity = Warning
			}
			findings = append(findings, f)
		}
	}
	if alarms := clusterapi.Alarms(masters); alarms != nil {
		findings = append(findings, Finding{Code: "StoreAlarm", Certain: true, Cause: "The store rejects writes because of an alarm.", Evidence: alarms})
	}
	return append(findings, backupFindings(masters)...)
}

// backupFindings checks continuous backups, which only the leader writes. A cluster need not have
// any.
func backupFindings(masters []clusterapi.Master) (findings []Finding) {
	wanted := slices.ContainsFunc(masters, func(m clusterapi.Master) bool { return m.Report != nil && m.Report.BacksUp })
	for _, m := range masters {
		f := Finding{Code: "BackupNotConfigured", Certain: true, Evidence: []string{"only the leader writes backups, so every master needs the same --backup"}}
		switch r := m.Report; {
		case r == nil || !wanted:
			continue
		case r.BackupFails():
			f.Code, f.Cause, f.Evidence = "BackupFailing", "Backups cannot be written.", []string{m.Name + ": " + r.Backup}
		case r.BacksUp:
			continue
		case r.Leader == m.ID:
			f.Cause = fmt.Sprintf("No backups are written, because the leader %s has no --backup.", m.Name)
		default:
			f.Severity, f.Cause = Warning, fmt.Sprintf("Backups stop if %s becomes the leader, because it has no --backup.", m.Name)
		}
		findings = append(findings, f)
	}
	return findings
}
