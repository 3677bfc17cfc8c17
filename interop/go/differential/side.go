// The connection to one of the two servers. Requests are sent as raw bytes, so that broken ones can be sent
// too; replies are bytes, code and message. Every call has a time limit.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const callTimeout = 20 * time.Second

type side struct {
	name    string
	conn    *grpc.ClientConn
	streams []*watchStream
	leases  *keepAlive
	// token is sent with each call, unless it is empty.
	token string
}

// reply is the result of a call: all messages of the response, or the code and message of the error.
type reply struct {
	messages [][]byte
	code     string
	text     string
}

type rawCodec struct{}

func (rawCodec) Name() string                  { return "proto" }
func (rawCodec) Marshal(v any) ([]byte, error) { return *(v.(*[]byte)), nil }
func (rawCodec) Unmarshal(b []byte, v any) error {
	*(v.(*[]byte)) = append([]byte(nil), b...)
	return nil
}

type tlsFiles struct{ ca, cert, key string }

func dial(name, endpoint string, files tlsFiles) (*side, error) {
	transport := insecure.NewCredentials()
	if files.ca != "" {
		authority, err := os.ReadFile(files.ca)
		if err != nil {
			return nil, err
		}
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(authority)
		pair, err := tls.LoadX509KeyPair(files.cert, files.key)
		if err != nil {
			return nil, err
		}
		transport = credentials.NewTLS(&tls.Config{RootCAs: pool, Certificates: []tls.Certificate{pair}})
	}
	conn, err := grpc.NewClient("passthrough:///"+endpoint,
		grpc.WithTransportCredentials(transport),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32)))
	if err != nil {
		return nil, err
	}
	return &side{name: name, conn: conn}, nil
}

func (s *side) call(method string, request []byte, streamed bool) reply {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if s.token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", s.token)
	}
	if !streamed {
		var answer []byte
		if err := s.conn.Invoke(ctx, method, &request, &answer, grpc.ForceCodec(rawCodec{})); err != nil {
			return failed(err)
		}
		return reply{messages: [][]byte{answer}}
	}
	stream, err := s.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method, grpc.ForceCodec(rawCodec{}))
	if err != nil {
		return failed(err)
	}
	// io.EOF means that the server has ended the stream; RecvMsg returns its status.
	if err := stream.SendMsg(&request); err != nil && !errors.Is(err, io.EOF) {
		return failed(err)
	}
	if err := stream.CloseSend(); err != nil {
		return failed(err)
	}
	var answer reply
	for {
		var message []byte
		err := stream.RecvMsg(&message)
		if errors.Is(err, io.EOF) {
			return answer
		}
		if err != nil {
			broken := failed(err)
			broken.messages = answer.messages
			return broken
		}
		answer.messages = append(answer.messages, message)
	}
}

// failed converts an error to a reply. Some builds of Go's protobuf put no-break spaces into their error messages;
// they are replaced.
func failed(err error) reply {
	state := status.Convert(err)
	return reply{code: state.Code().String(), text: strings.ReplaceAll(state.Message(), "\u00a0", " ")}
}
