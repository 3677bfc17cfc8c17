// Sends random writes, in any encoding, to the members of one cluster, and compares the members' states. The first
// member is the server under test, and the others run etcd.
package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A run begins with this many puts and deletes as real clients encode them, so that a simple fault gets a simple report.
const ordinaryRequests = 160

type mixedRun struct {
	*generator
	members []*side
	// tokens has the token of each user on each member.
	tokens map[*side]map[string]string
	// etcd is the version of the other members.
	etcd    string
	hasAuth bool
	alarms  map[pb.AlarmType]bool
	// recent describes the requests since the last comparison.
	recent []string

	accepted, redirected int
}

func runMixed(g *generator, endpoints []string, hasAuth bool, operations, compareEvery int) error {
	r := &mixedRun{generator: g, hasAuth: hasAuth, tokens: map[*side]map[string]string{}, alarms: map[pb.AlarmType]bool{}}
	for i, endpoint := range endpoints {
		member, err := dial(fmt.Sprintf("m%d", i+1), endpoint, tlsFiles{})
		if err != nil {
			return err
		}
		r.members = append(r.members, member)
	}
	if err := r.prepare(); err != nil {
		return err
	}
	lastProgress := time.Now()
	for i := 1; i <= operations; i++ {
		err := r.step(i <= ordinaryRequests)
		if err == nil && (i%compareEvery == 0 || i == operations) {
			err = r.compare()
		}
		if err != nil {
			return fmt.Errorf("%s\noperation %d: %w", strings.Join(r.recent, "\n"), i, err)
		}
		if time.Since(lastProgress) > 15*time.Second {
			lastProgress = time.Now()
			fmt.Printf("%d of %d operations, revision %d\n", i, operations, r.revision)
		}
	}
	if r.accepted < operations/5 {
		return fmt.Errorf("only %d of %d requests were accepted", r.accepted, operations)
	}
	fmt.Printf("%d requests beside etcd %s, %d accepted, %d kept from the etcd members: equal at revision %d\n",
		operations, r.etcd, r.accepted, r.redirected, r.revision)
	return nil
}

func (r *mixedRun) send(member *side, user, method string, encoded []byte) reply {
	member.token = r.tokens[member][user]
	return member.call("/etcdserverpb."+method, encoded, false)
}

// ask sends a request as root. It must succeed.
func (r *mixedRun) ask(member *side, method string, request, response proto.Message) error {
	answer := r.send(member, "root", method, oddEncoder{generator: r.generator}.message(request.ProtoReflect()))
	if answer.code != "" {
		return fmt.Errorf("%s on %s: %s", method, member.name, answer.status())
	}
	return proto.Unmarshal(answer.messages[0], response)
}

func (r *mixedRun) prepare() error {
	status := &pb.StatusResponse{}
	if err := r.ask(r.members[1], "Maintenance/Status", &pb.StatusRequest{}, status); err != nil {
		return err
	}
	if r.etcd = status.Version; !r.hasAuth {
		return nil
	}
	grant := func(kind authpb.Permission_Type, key, end string) proto.Message {
		return &pb.AuthRoleGrantPermissionRequest{Name: "tenant", Perm: &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}}
	}
	for _, request := range []proto.Message{
		&pb.AuthUserAddRequest{Name: "root", Password: "secret"},
		&pb.AuthUserGrantRoleRequest{User: "root", Role: "root"},
		&pb.AuthUserAddRequest{Name: "tenant", Password: "secret"},
		&pb.AuthRoleAddRequest{Name: "tenant"},
		&pb.AuthUserGrantRoleRequest{User: "tenant", Role: "tenant"},
		grant(authpb.Permission_READWRITE, "a", "e"),
		grant(authpb.Permission_WRITE, "registry/", "registry0"),
		grant(authpb.Permission_READ, "z", "\x00"),
		&pb.AuthEnableRequest{},
	} {
		if err := r.ask(r.members[1], authMethod(request), request, &pb.AuthEnableResponse{}); err != nil {
			return err
		}
	}
	for _, member := range r.members {
		tokens := map[string]string{}
		for _, user := range []string{"root", "tenant"} {
			login := &pb.AuthenticateResponse{}
			if err := r.ask(member, "Auth/Authenticate", &pb.AuthenticateRequest{Name: user, Password: "secret"}, login); err != nil {
				return err
			}
			tokens[user] = login.Token
		}
		r.tokens[member] = tokens
	}
	return nil
}

func authMethod(request proto.Message) string {
	name := strings.TrimSuffix(string(request.ProtoReflect().Descriptor().Name()), "Request")
	if name == "AuthEnable" || name == "AuthStatus" {
		return "Auth/" + name
	}
	return "Auth/" + strings.TrimPrefix(name, "Auth")
}

func (r *mixedRun) step(isOrdinary bool) error {
	method, request := r.request()
	for isOrdinary && method != "KV/Put" && method != "KV/DeleteRange" {
		method, request = r.request()
	}
	alarm, isAlarm := request.(*pb.AlarmRequest)
	user, subject := "root", r.members[0]
	if r.hasAuth && !isAlarm && r.chance(50) {
		user = []string{"tenant", "tenant", "tenant", "nobody"}[r.rng.Intn(4)]
	}
	member := subject
	if r.chance(40) {
		if r.harmsEtcd(request, user) {
			r.redirected++
		} else {
			member = r.members[1+r.rng.Intn(len(r.members)-1)]
		}
	}
	hasGogo := member != subject && r.etcd < "3.7"
	encoder := oddEncoder{generator: r.generator, forGogo: hasGogo != r.chance(5), hasDefaults: r.chance(30)}
	if !isOrdinary {
		encoder.percent = []int{0, 5, 30}[r.rng.Intn(3)]
	}
	encoded := encoder.message(request.ProtoReflect())
	isMangled := !isOrdinary && member == subject && strings.HasPrefix(method, "KV/") && method != "KV/Compact" && r.chance(5)
	if isMangled {
		encoded = r.mangle(encoded)
	}
	answer := r.send(member, user, method, encoded)
	r.recent = append(r.recent, fmt.Sprintf("%s as %s: %s %.600s (as sent: %.80x): %s", member.name, user, method, render(request), encoded, answer.status()))
	if answer.code == "Unavailable" || answer.code == "DeadlineExceeded" {
		return fmt.Errorf("%s does not serve", member.name)
	}
	if answer.code != "" {
		return nil
	}
	r.accepted++
	if isAlarm && alarm.Action != pb.AlarmRequest_GET {
		r.alarms[alarm.Alarm] = alarm.Action == pb.AlarmRequest_ACTIVATE
		return r.compare()
	}
	if txn, isTxn := request.(*pb.TxnRequest); isTxn && member == subject && !isMangled {
		return checkResponseCount(txn, answer.messages[0])
	}
	return nil
}

func checkResponseCount(request *pb.TxnRequest, encoded []byte) error {
	response, ops := &pb.TxnResponse{}, request.Failure
	if err := proto.Unmarshal(encoded, response); err != nil {
		return err
	}
	if response.Succeeded {
		ops = request.Success
	}
	if len(response.Responses) != len(ops) {
		return fmt.Errorf("%d responses to %d operations", len(response.Responses), len(ops))
	}
	return nil
}

func (r *mixedRun) hasAlarm() bool {
	return r.alarms[pb.AlarmType_NOSPACE] || r.alarms[pb.AlarmType_CORRUPT]
}

func (r *mixedRun) request() (string, proto.Message) {
	const alarmOwner = 7
	for _, kind := range []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT} {
		if r.alarms[kind] && r.chance(4) {
			return "Maintenance/Alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: alarmOwner, Alarm: kind}
		}
	}
	switch n := r.rng.Intn(1000); {
	case n < 300:
		return "KV/Put", r.putRequest()
	case n < 380:
		return "KV/DeleteRange", r.deleteRequest()
	case n < 820:
		return "KV/Txn", r.txnRequest(0)
	case n < 860:
		return "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 1 + r.rng.Int63n(12), TTL: 100_000}
	case n < 880:
		return "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: r.rng.Int63n(12)}
	case n < 890:
		return "KV/Compact", &pb.CompactionRequest{Revision: max(1, r.anyRevision()), Physical: r.chance(50)}
	case n < 900:
		return "Maintenance/Alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_AlarmAction(r.mostly(70, 1, r.rng.Int63n(3))), MemberID: alarmOwner, Alarm: pb.AlarmType(r.mostly(40, 1, r.rng.Int63n(5)-1))}
	}
	request := r.authRequest()
	return authMethod(request), request
}

func (r *mixedRun) authRequest() proto.Message {
	name := func() string { return []string{"", "one", "two", "é", "\xe9", "\xff", "\ufffd"}[r.rng.Intn(7)] }
	key := r.key()
	requests := []proto.Message{
		&pb.AuthStatusRequest{}, &pb.AuthUserListRequest{}, &pb.AuthRoleListRequest{},
		&pb.AuthUserAddRequest{Name: name(), Options: &authpb.UserAddOptions{NoPassword: r.chance(80)}},
		&pb.AuthUserGetRequest{Name: name()}, &pb.AuthUserDeleteRequest{Name: name()},
		&pb.AuthUserChangePasswordRequest{Name: name(), HashedPassword: name()},
		&pb.AuthUserGrantRoleRequest{User: name(), Role: name()}, &pb.AuthUserRevokeRoleRequest{Name: name(), Role: name()},
		&pb.AuthRoleAddRequest{Name: name()}, &pb.AuthRoleGetRequest{Role: name()}, &pb.AuthRoleDeleteRequest{Role: name()},
		&pb.AuthRoleGrantPermissionRequest{Name: name()},
		&pb.AuthRoleGrantPermissionRequest{Name: name(), Perm: &authpb.Permission{PermType: authpb.Permission_Type(r.rng.Intn(5) - 1), Key: key, RangeEnd: r.rangeEnd(key)}},
		&pb.AuthRoleRevokePermissionRequest{Role: name(), Key: key, RangeEnd: r.rangeEnd(key)},
	}
	return requests[r.rng.Intn(len(requests))]
}

// harmsEtcd reports whether a request that an etcd member proposes can crash etcd, or split a cluster of etcd alone: at
// once, or during an upgrade to the newest patch release (decision 310). The server under test gets these requests.
func (r *mixedRun) harmsEtcd(request proto.Message, user string) bool {
	is35 := r.etcd < "3.6"
	if alarm, isAlarm := request.(*pb.AlarmRequest); isAlarm {
		return is35 && (alarm.Alarm < 0 || alarm.Alarm > pb.AlarmType_CORRUPT)
	}
	if is35 && r.hasAlarm() {
		return true
	}
	txn, isTxn := request.(*pb.TxnRequest)
	if !isTxn {
		return false
	}
	return killsEtcd(txn) || (is35 && hasInvalidSort(txn)) || slices.ContainsFunc(slices.Concat(txn.Success, txn.Failure), func(op *pb.RequestOp) bool {
		if read := op.GetRequestRange(); read != nil {
			return r.etcd < "3.7" && (read.Revision != 0 || user != "root")
		}
		put := op.GetRequestPut()
		// A member that is behind a change of roles makes even root's auth revision old.
		return is35 && ((r.hasAuth && op.GetRequestTxn() != nil) || (user != "root" && (put.GetLease() != 0 || put.GetPrevKv())))
	})
}

func hasInvalidSort(txn *pb.TxnRequest) bool {
	return slices.ContainsFunc(slices.Concat(txn.GetSuccess(), txn.GetFailure()), func(op *pb.RequestOp) bool {
		target := op.GetRequestRange().GetSortTarget()
		return target < 0 || target > pb.RangeRequest_VALUE || hasInvalidSort(op.GetRequestTxn())
	})
}

func (r *mixedRun) compare() error {
	var states []string
	for _, member := range r.members {
		state, err := r.stateOf(member)
		if err != nil {
			return err
		}
		states = append(states, state)
	}
	if len(slices.Compact(slices.Clone(states))) > 1 {
		return fmt.Errorf("the members differ:\n%s", strings.Join(states, "\n"))
	}
	r.recent = nil
	return nil
}

// stateOf also updates the revisions and leases that the generator draws from.
func (r *mixedRun) stateOf(member *side) (string, error) {
	alarms, auth, hash, leases := &pb.AlarmResponse{}, &pb.AuthStatusResponse{}, &pb.HashKVResponse{}, &pb.LeaseLeasesResponse{}
	for _, err := range []error{
		// This request goes through the log, so the member has applied all earlier ones afterwards.
		r.ask(member, "Auth/AuthStatus", &pb.AuthStatusRequest{}, auth),
		r.ask(member, "Maintenance/Alarm", &pb.AlarmRequest{}, alarms),
		r.ask(member, "Maintenance/HashKV", &pb.HashKVRequest{}, hash),
		r.ask(member, "Lease/LeaseLeases", &pb.LeaseLeasesRequest{}, leases),
	} {
		if err != nil {
			return "", err
		}
	}
	r.revision, r.compact, r.leases = hash.Header.Revision, max(0, hash.CompactRevision), nil
	for _, lease := range leases.Leases {
		r.leases = append(r.leases, lease.ID)
	}
	slices.Sort(r.leases)
	return fmt.Sprintf("revision %d, compacted %d, hash %d, auth revision %d, %d alarms, leases %v",
		r.revision, r.compact, hash.Hash, auth.AuthRevision, len(alarms.Alarms), r.leases), nil
}
