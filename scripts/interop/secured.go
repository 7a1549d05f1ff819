// The round trips and the ACL jobs of README.md with franz-go. The arguments are the files.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func pairs(pattern, text string) map[string]string {
	found := map[string]string{}
	for _, pair := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found[pair[1]] = strings.ReplaceAll(pair[2], `\n`, "\n")
	}
	return found
}

func options(job map[string]string) []kgo.Opt {
	all := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(job["bootstrap.servers"], ",")...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumeTopics(job["job.topic"]),
	}
	if strings.HasSuffix(job["security.protocol"], "SSL") {
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM([]byte(job["ssl.truststore.certificates"]))
		if key, found := job["ssl.keystore.key"]; found {
			pair := must(tls.X509KeyPair([]byte(job["ssl.keystore.certificate.chain"]), []byte(key)))
			config.Certificates = []tls.Certificate{pair}
		}
		all = append(all, kgo.DialTLSConfig(config))
	}
	login := pairs(`(\w+)="(.*?)"`, job["sasl.jaas.config"])
	user := scram.Auth{Zid: job["job.authzid"], User: login["username"], Pass: login["password"]}
	for _, mechanism := range []sasl.Mechanism{
		plain.Auth{Zid: user.Zid, User: user.User, Pass: user.Pass}.AsMechanism(),
		user.AsSha256Mechanism(),
		user.AsSha512Mechanism(),
		oauth.Auth{Zid: user.Zid, Token: job["job.token"]}.AsMechanism(),
	} {
		if mechanism.Name() == job["sasl.mechanism"] {
			all = append(all, kgo.SASL(mechanism))
		}
	}
	return all
}

func roundTrips(job map[string]string) error {
	client, forever := must(kgo.NewClient(options(job)...)), context.Background()
	defer client.Close()
	// A producer would try again for ever after a refused login.
	if err := client.Ping(forever); err != nil {
		return err
	}
	trips, _ := strconv.Atoi(job["job.trips"])
	for range max(trips, 1) {
		value := fmt.Sprint(rand.Uint64())
		record := &kgo.Record{Topic: job["job.topic"], Value: []byte(value)}
		if err := client.ProduceSync(forever, record).FirstErr(); err != nil {
			return err
		}
		for found := false; !found; {
			fetches := client.PollFetches(forever)
			if err := fetches.Err(); err != nil {
				return err
			}
			fetches.EachRecord(func(record *kgo.Record) { found = found || string(record.Value) == value })
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

func acls(job map[string]string) error {
	admin, forever := kadm.NewClient(must(kgo.NewClient(options(job)...))), context.Background()
	defer admin.Close()
	principal, topic := job["job.principal"], job["job.topic"]
	both := kadm.NewACLs().Allow(principal).AllowHosts("*").Topics(topic).
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead, kadm.OpWrite)
	var named []string
	var failures []error
	name := func(parts ...any) { named = append(named, fmt.Sprint(parts)) }
	switch job["job.acl"] {
	case "create":
		for _, acl := range must(admin.CreateACLs(forever, both)) {
			failures = append(failures, acl.Err)
			name(acl.Permission, acl.Principal, acl.Host, acl.Operation, acl.Name)
		}
	case "describe":
		for _, filter := range must(admin.DescribeACLs(forever, both)) {
			failures = append(failures, filter.Err)
			for _, acl := range filter.Described {
				name(acl.Permission, acl.Principal, acl.Host, acl.Operation, acl.Name)
			}
		}
	case "delete":
		for _, filter := range must(admin.DeleteACLs(forever, both)) {
			failures = append(failures, filter.Err)
			for _, acl := range filter.Deleted {
				failures = append(failures, acl.Err)
				name(acl.Permission, acl.Principal, acl.Host, acl.Operation, acl.Name)
			}
		}
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	slices.Sort(named)
	if fmt.Sprint(named) != fmt.Sprintf("[[ALLOW %[1]s * READ %[2]s] [ALLOW %[1]s * WRITE %[2]s]]", principal, topic) {
		return fmt.Errorf("the answer names the ACLs %v", named)
	}
	return nil
}

func run(job map[string]string) error {
	if job["job.acl"] != "" {
		return acls(job)
	}
	return roundTrips(job)
}

func main() {
	var outcomes []chan error
	for _, file := range os.Args[1:] {
		outcome := make(chan error)
		outcomes = append(outcomes, outcome)
		go func() { outcome <- run(pairs(`(?m)^(.*?)=(.*)$`, string(must(os.ReadFile(file))))) }()
	}
	for _, outcome := range outcomes {
		if err := <-outcome; err != nil {
			fmt.Printf("outcome: %q\n", err)
		} else {
			fmt.Println("outcome: ok")
		}
	}
}
