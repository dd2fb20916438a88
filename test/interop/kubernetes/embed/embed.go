// Package embed replaces go.etcd.io/etcd/server/v3/embed in the storage tests of Kubernetes. It starts the server in
// the environment variable STORAGE_SERVER as a process, with the configuration that the test has made for etcd.
package embed

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
)

type Config = embed.Config

var (
	NewConfig           = embed.NewConfig
	NewZapLoggerBuilder = embed.NewZapLoggerBuilder
)

// Etcd has the methods of embed.Etcd that the tests use.
type Etcd struct {
	Server *Server
}

type Server struct {
	process    *exec.Cmd
	clientURLs []string
	// ended is closed when the process has ended.
	ended chan struct{}
	// unexpected receives the error of a process that ended by itself.
	unexpected chan error
}

// StartEtcd returns when the server answers a linearizable read.
func StartEtcd(config *Config) (*Etcd, error) {
	log, err := os.Create(filepath.Join(config.Dir, "server.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	args := strings.Fields(os.Getenv("STORAGE_SERVER"))
	if args[len(args)-1] == "--join" {
		args = append(args, join(config.AdvertisePeerUrls))
	} else {
		args = append(args, "--initial-cluster", config.InitialCluster)
	}
	args = append(args, flags(config)...)
	process := exec.Command(args[0], args[1:]...)
	process.Stdout, process.Stderr = log, log
	if err := process.Start(); err != nil {
		return nil, err
	}
	server := &Server{process, strings.Split(join(config.AdvertiseClientUrls), ","), make(chan struct{}), make(chan error, 1)}
	go func() {
		err := process.Wait()
		if process.ProcessState.Exited() {
			output, _ := os.ReadFile(log.Name())
			server.unexpected <- fmt.Errorf("%s ended: %v\n%s", args[0], err, output)
		}
		close(server.unexpected)
		close(server.ended)
	}()
	if err := server.waitUntilReady(config); err != nil {
		server.Stop()
		return nil, err
	}
	return &Etcd{server}, nil
}

func flags(config *Config) []string {
	flags := []string{
		"--name", config.Name,
		"--data-dir", filepath.Join(config.Dir, "data"),
		"--listen-client-urls", join(config.ListenClientUrls),
		"--advertise-client-urls", join(config.AdvertiseClientUrls),
		"--listen-peer-urls", join(config.ListenPeerUrls),
		"--initial-advertise-peer-urls", join(config.AdvertisePeerUrls),
		"--quota-backend-bytes", fmt.Sprint(config.QuotaBackendBytes),
		"--unsafe-no-fsync",
		"--log-level", "error",
	}
	if interval := config.WatchProgressNotifyInterval; interval > 0 {
		flags = append(flags, "--watch-progress-notify-interval", interval.String())
	}
	if tls := config.ClientTLSInfo; tls.CertFile != "" {
		flags = append(flags, "--cert-file", tls.CertFile, "--key-file", tls.KeyFile, "--trusted-ca-file", tls.TrustedCAFile)
	}
	return flags
}

func (s *Server) waitUntilReady(config *Config) error {
	tls, err := config.ClientTLSInfo.ClientConfig()
	if err != nil {
		return err
	}
	client, err := clientv3.New(clientv3.Config{TLS: tls, Endpoints: s.clientURLs})
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	go func() {
		<-s.ended
		cancel()
	}()
	for {
		_, err := client.Get(ctx, "ready")
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		select {
		case err = <-s.unexpected:
		default:
		}
		return err
	}
}

func (e *Etcd) Close() {
	e.Server.Stop()
}

func (e *Etcd) Err() <-chan error {
	return e.Server.unexpected
}

func (s *Server) Stop() {
	s.process.Process.Kill()
	<-s.ended
}

// ReadyNotify returns a channel that is closed.
func (s *Server) ReadyNotify() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

// Cluster returns the server itself, which has the only method of the cluster that the tests use.
func (s *Server) Cluster() *Server {
	return s
}

func (s *Server) ClientURLs() []string {
	return s.clientURLs
}

func join(urls []url.URL) string {
	var texts []string
	for _, one := range urls {
		texts = append(texts, one.String())
	}
	return strings.Join(texts, ",")
}
