package e2e

import (
	"slices"
	"testing"
	"time"

	"colod/compare/report"
)

// adviceCase provokes some kinds of divergence, and follows their advice.
type adviceCase struct {
	kinds    []string
	before   trial
	remedies []trial // each does the same work as before, in another way
}

// trial is one way to do a case's work.
type trial struct {
	name string
	// prepare, if set, changes the configuration of colod or the VM first.
	prepare func(*adviceLab)
	// work is one round of the clients, a script that can use clientPrelude.
	work string
	// starve is for how long the secondary gets next to no processor in each round, unless the
	// copies diverge earlier.
	starve time.Duration
	// shows is set if the advice promises no fewer reports, but reports of these kinds instead.
	shows []string
}

// clientPrelude comes before each trial's work. "front" is a proxy that ends TLS in front of the
// VM.
const clientPrelude = `
guest=192.0.2.10 front=https://127.0.0.1:8443
get() { curl --no-progress-meter --fail --fail-early --insecure "$@" >/dev/null; }
app() { curl --no-progress-meter --header "X-Request-Id: $RANDOM" "$guest:8080/cgi-bin/app?$1" | grep -x done >/dev/null; }
repeat() { for _ in $(seq $1); do "${@:2}"; done; }
# After a checkpoint both copies draw the same random numbers, until the kernel reseeds its generator.
reseeded() { get --data '' $guest/reseed; "$@"; }
# together N URL keeps N requests under way.
together() { get --parallel --parallel-immediate --parallel-max "$@"; }
# thrice runs three clients at once.
thrice() { local pids=(); for _ in 1 2 3; do "$@" & pids+=($!); done; for pid in ${pids[@]}; do wait $pid; done; }
log_in() { ssh $SSH_ARGS -o KexAlgorithms=curve25519-sha256 root@$guest "$@"; }
# update runs transactions that compute for a while, and then lock the same row.
update() {
	local change="UPDATE pgbench_tellers SET tbalance = (SELECT count(*) FROM generate_series(1, 5000)) WHERE tid = 1"
	printf '%s;\n' BEGIN "$change" END >script
	pgbench --no-vacuum --file script "$@"
}
smb() { smbclient "//$guest/$1" --user bench%bench --command "$2"; }
`

// smallCases run in the lab's VM, with testdata/advice-app.sh. Those that add tolerances come
// late, because the rules stay.
var smallCases = []adviceCase{
	{
		[]string{report.KindHTTPCookie},
		trial{work: `repeat 8 reseeded app drawn-cookie`},
		[]trial{{name: "derive it from the request", work: `repeat 8 reseeded app signed-cookie`}},
	}, {
		[]string{report.KindSession},
		trial{work: `repeat 8 reseeded app drawn-token`},
		[]trial{{name: "derive it from the request", work: `repeat 8 reseeded app signed-token`}},
	}, {
		[]string{report.KindPlainData},
		trial{work: `repeat 8 reseeded app timed-page`},
		[]trial{{name: "leave the duration out", work: `repeat 8 reseeded app page`}},
	}, {
		[]string{report.KindHTTPHeader},
		trial{work: `repeat 12 reseeded get "$guest/date?beside"`},
		[]trial{{name: "switch it off", work: `repeat 12 reseeded get $guest/date`}},
	}, {
		[]string{report.KindCounter},
		trial{work: `together 8 "$guest/counter?[1-64]"`},
		[]trial{
			{name: "leave the number out", work: `together 8 "$guest/static/4?[1-64]"`},
			{name: "fewer clients at once", work: `get "$guest/counter?[1-64]"`},
		},
	}, {
		[]string{report.KindStatistics},
		trial{work: `redis-cli -h $guest -r 12 INFO`},
		[]trial{
			{name: "ask less often", work: `redis-cli -h $guest -r 2 INFO`},
			{name: "ask for one section", work: `redis-cli -h $guest -r 12 INFO keyspace`},
		},
	}, {
		// Logins that overlap take the random numbers in another order.
		[]string{report.KindSSHKex},
		trial{work: `thrice repeat 7 log_in uname`},
		[]trial{{name: "several commands in one login", work: `thrice log_in "$(repeat 7 echo uname)"`}},
	}, {
		[]string{report.KindDNSID},
		trial{work: `app use-name`},
		[]trial{{name: "cache the name", work: `app use-name`,
			prepare: func(a *adviceLab) { inVM(a.t, a.Lab, "echo 127.0.0.1 service.example >>/etc/hosts") }}},
	}, {
		[]string{report.KindEphemeralPort},
		trial{work: `app new-connections`},
		[]trial{{name: "keep the connection", work: `app one-connection`}},
	}, {
		[]string{report.KindQueue},
		trial{work: `app flood`, starve: longHold},
		[]trial{{name: "a faster secondary", work: `app flood`}},
	}, {
		// The time has no zeros at its end, so its length varies.
		[]string{report.KindTLSRecord, report.KindTLSLength},
		trial{work: `get "https://$guest/time?[1-20]"`},
		[]trial{{name: "end TLS in front", work: `get "$front/time?[1-20]"`, shows: []string{report.KindClock, report.KindLength}}},
	}, {
		[]string{report.KindTLSDate},
		trial{work: `get "https://$guest/date?[1-200]"`},
		[]trial{
			{name: "end TLS in front", work: `get "$front/date?[1-200]"`, shows: []string{report.KindHTTPDate}},
			{name: "and add the suggested rule", work: `get "$front/date?[1-200]"`, prepare: func(a *adviceLab) { a.tolerateSuggested() }},
		},
	}, {
		[]string{report.KindClock},
		trial{work: askForValues},
		[]trial{{name: "add tolerances", work: askForValues,
			prepare: func(a *adviceLab) { a.tolerateSuggested(`{name: time, port: 80, pattern: 'T\d\d:([0-9:.]+)Z'}`) }}},
	}, {
		[]string{report.KindLag},
		trial{work: `get $guest/static/1k`, starve: 500 * time.Millisecond, prepare: func(a *adviceLab) { a.setHold(0) }},
		[]trial{{name: "raise hold.min", work: `get $guest/static/1k`, starve: 500 * time.Millisecond,
			prepare: func(a *adviceLab) { a.setHold(longHold) }}},
	},
}

const askForValues = `get "$guest/time?[1-12]"`

// debianCases run Debian's servers and clients, with testdata/advice-init.sh. Where a tunnel ends
// in front of the VM, the VM gets the inner packets, so those remedies ask it directly.
var debianCases = []adviceCase{
	{
		[]string{report.KindTLSHello, report.KindTLSTicket},
		trial{work: `together 4 --no-sessionid --header 'Connection: close' "https://$guest/page?[1-48]"`},
		[]trial{
			{name: "keep connections", work: `together 4 --no-sessionid "https://$guest/page?[1-48]"`},
			{name: "end TLS in front", work: `together 4 --no-sessionid --header 'Connection: close' "$front/page?[1-48]"`},
		},
	}, {
		[]string{report.KindHTTP2Header},
		trial{work: `repeat 16 get --http2-prior-knowledge $guest:8080/stamped`},
		[]trial{
			{name: "switch it off", work: `repeat 16 get --http2-prior-knowledge $guest:8080/page`},
			{name: "use HTTP/1.1", work: `repeat 16 get $guest/stamped`, shows: []string{report.KindHTTPHeader}},
		},
	}, {
		[]string{report.KindLogin},
		trial{work: `repeat 8 psql --username app --command 'SELECT 1'`},
		[]trial{{name: "keep the connection", work: `repeat 8 echo 'SELECT 1;' | psql --username app`}},
	}, {
		[]string{report.KindSMBLogin},
		trial{work: `repeat 6 smb files 'echo 1 hello'`},
		[]trial{{name: "keep the session", work: `smb files "$(repeat 6 echo -n 'echo 1 hello;')"`}},
	}, {
		[]string{report.KindFileTime},
		trial{work: `truncate -s 4K small; smb files "$(for i in $(seq 48); do echo -n "put small $RANDOM-$i;"; done)"`},
		[]trial{{name: "one large file", work: `truncate -s $((48 * 4))K large; smb files "put large $RANDOM"`}},
	}, {
		// One write in thirty diverges. There are so many that they outweigh the login and the
		// file's times.
		[]string{report.KindSMBInterim},
		trial{work: `truncate -s 48M large; smb files "iosize 65536; put large"`},
		[]trial{{name: "aio sizes of 0", work: `truncate -s 48M large; smb without-aio "iosize 65536; put large"`}},
	}, {
		[]string{report.KindTCPISN, report.KindTCPTimestamp},
		trial{work: `repeat 8 get 198.18.0.10/page`},
		[]trial{{name: "end VXLAN in front", work: `repeat 8 get $guest/page`}},
	}, {
		[]string{report.KindEncrypted},
		trial{work: `repeat 8 get 203.0.113.10/page`},
		[]trial{{name: "end WireGuard in front", work: `repeat 8 get $guest/page`}},
	}, {
		[]string{report.KindOrder},
		trial{work: `repeat 3 update --client 8 --transactions 2`},
		[]trial{{name: "one client at a time", work: `repeat 3 update --client 1 --transactions 16`}},
	},
}

// followedElsewhere are the kinds whose advice another test follows.
var followedElsewhere = map[string]func(*testing.T){report.KindHTTPDate: TestReports, report.KindCompressed: followAdviceInShop}

// withoutRemedy are the kinds whose advice only explains, says where to look, or says that nothing
// is to do.
var withoutRemedy = []string{
	report.KindHTTPStatus, report.KindSSHPacket, report.KindDNSData, report.KindTCPOptions, report.KindUnknownData,
	report.KindLength, report.KindClose, report.KindAhead, report.KindHeader, report.KindProtocol, report.KindLost, report.KindManual,
	report.KindTimer, report.KindJSONField, report.KindGap,
}

// TestEachAdviceIsFollowed: a kind of divergence has a test that follows its advice, or it has no
// remedy. This test needs no VM.
func TestEachAdviceIsFollowed(t *testing.T) {
	cases := slices.Concat(smallCases, debianCases)
	for _, kind := range report.Kinds() {
		followed := followedElsewhere[kind] != nil ||
			slices.ContainsFunc(cases, func(c adviceCase) bool { return slices.Contains(c.kinds, kind) && len(c.remedies) > 0 })
		switch listed := slices.Contains(withoutRemedy, kind); {
		case !followed && !listed:
			t.Errorf("no test follows the advice for %s: add a case to TestAdvice, or list the kind in withoutRemedy", kind)
		case followed && listed:
			t.Errorf("%s is in withoutRemedy, but a test follows its advice", kind)
		}
	}
}

// TestAdvice: an operator who follows the advice of a report gets at most half as many divergences
// for the same work.
func TestAdvice(t *testing.T) {
	needLab(t)
	t.Run("promises", followPromises)
	t.Run("shop", followAdviceInShop)
	// One lab at a time: beside another one, no secondary is the faster one that a remedy asks for.
	t.Run("debian", func(t *testing.T) {
		startDebianForAdvice(t).runCases(debianCases)
	})
	t.Run("small", func(t *testing.T) {
		startSmallForAdvice(t).runCases(smallCases)
	})
}
