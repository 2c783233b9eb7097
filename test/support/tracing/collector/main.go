// Command otlp-receiver runs the OpenTelemetry Collector's OTLP receiver, so that the tests can check Kindred's spans with an
// independent implementation. It prints "ready", and then each export request as one line of OTLP JSON.
//
// Usage: otlp-receiver GRPC_ADDRESS HTTP_ADDRESS
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: otlp-receiver GRPC_ADDRESS HTTP_ADDRESS")
	}
	factory := otlpreceiver.NewFactory()
	config := factory.CreateDefaultConfig()
	check(confmap.NewFromStringMap(map[string]any{"protocols": map[string]any{
		"grpc": map[string]any{"endpoint": os.Args[1]},
		"http": map[string]any{"endpoint": os.Args[2]},
	}}).Unmarshal(config))
	printer, err := consumer.NewTraces(printTraces)
	check(err)
	settings := receiver.Settings{
		ID:                component.NewID(factory.Type()),
		TelemetrySettings: componenttest.NewNopTelemetrySettings(),
	}
	traces, err := factory.CreateTraces(context.Background(), settings, config, printer)
	check(err)
	check(traces.Start(context.Background(), componenttest.NewNopHost()))
	fmt.Println("ready")
	// Standard input ends when the test process exits.
	_, err = io.Copy(io.Discard, os.Stdin)
	check(err)
}

func printTraces(_ context.Context, traces ptrace.Traces) error {
	line, err := (&ptrace.JSONMarshaler{}).MarshalTraces(traces)
	if err == nil {
		_, err = os.Stdout.Write(append(line, '\n'))
	}
	return err
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
