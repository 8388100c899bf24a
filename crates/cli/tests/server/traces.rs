//! Tests that the OpenTelemetry spans which three servers export for a write form one trace.

use super::*;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value::Value};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use std::io::BufReader;
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, Sender, channel};

/// The id of the exporting server, and a span.
type Sent = (String, Span);

/// Receives spans from one keep-alive OTLP connection.
fn collect(stream: TcpStream, spans: &Sender<Sent>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let mut path = String::new();
        let mut length = 0;
        if reader.read_line(&mut path)? == 0 {
            return Ok(());
        }
        assert!(path.starts_with("POST /v1/traces "), "{path}");
        loop {
            let mut line = String::new();
            reader.read_line(&mut line)?;
            match line.trim_end().to_lowercase().split_once(": ") {
                Some(("content-length", value)) => length = value.parse().unwrap(),
                Some(_) => {}
                None => break,
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body)?;
        let request = ExportTraceServiceRequest::decode(&body[..]).unwrap();
        for of_server in request.resource_spans {
            let resource = of_server.resource.unwrap();
            assert_eq!(text(&resource.attributes, "service.name"), "keepright");
            let server = text(&resource.attributes, "service.instance.id");
            for span in of_server
                .scope_spans
                .into_iter()
                .flat_map(|scope| scope.spans)
            {
                // The test may have finished already.
                let _ = spans.send((server.clone(), span));
            }
        }
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
        reader.get_mut().write_all(response)?;
    }
}

fn text(attributes: &[KeyValue], key: &str) -> String {
    let attribute = attributes.iter().find(|attribute| attribute.key == key);
    let value = attribute.and_then(|attribute| attribute.value.as_ref()?.value.clone());
    match value {
        Some(Value::StringValue(text)) => text,
        other => panic!("{key}: {other:?} in {attributes:?}"),
    }
}

/// Starts a collector on a free port.
fn collector() -> (u16, Receiver<Sent>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, spans) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let sender = sender.clone();
            std::thread::spawn(move || collect(stream, &sender));
        }
    });
    (port, spans)
}

/// Starts three servers that export their traces to the port `collector`.
fn start(collector: u16) -> Vec<Server> {
    let program = || {
        let mut program = keepright();
        program.env(
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            format!("http://127.0.0.1:{collector}"),
        );
        program.env("OTEL_BSP_SCHEDULE_DELAY", "50");
        program
    };
    Ensemble::start_by(program, [1, 2, 3], "").servers
}

#[test]
fn the_parts_of_a_write_on_three_servers_make_one_trace() {
    let (port, spans) = collector();
    let mut servers = start(port);
    for server in &mut servers {
        server.wait_until(|server| server.word("srvr").contains("Mode: "));
    }
    let leads = |server: &Server| server.word("srvr").contains("Mode: leader");
    let leader = servers.iter().position(leads).unwrap();
    let other = (leader + 1) % 3;
    let mut client = servers[other].client();
    let reply = client.ask(&create("/a", b"text"));
    assert!(reply.result.is_ok());

    // Expect seven spans: the request, and one replication span and one flush span per server.
    let mut seen: Vec<Sent> = Vec::new();
    let trace = loop {
        seen.push(spans.recv_timeout(LIMIT).expect("the write is traced"));
        let root = seen.iter().find(|(_, span)| span.name == "create");
        let trace = root.map(|(_, root)| {
            let parts = seen
                .iter()
                .filter(|(_, span)| span.trace_id == root.trace_id);
            parts.cloned().collect::<Vec<_>>()
        });
        if let Some(trace) = trace.filter(|trace| trace.len() == 7) {
            break trace;
        }
    };
    let named = |name: &'static str| {
        trace.iter().filter(move |(server, span)| {
            span.name == name || span.name == format!("{name} on {server}")
        })
    };
    let (server, root) = named("create").next().unwrap();
    assert_eq!(
        (server, &root.parent_span_id),
        (&(other + 1).to_string(), &Vec::new())
    );
    let zxid = format!("0x{:x}", reply.zxid.0);
    assert_eq!(text(&root.attributes, "keepright.zxid"), zxid);
    let proposed: Vec<_> = named("propose").map(|(server, _)| server.clone()).collect();
    assert_eq!(proposed, [(leader + 1).to_string()]);
    for (server, part) in named("propose").chain(named("accept")) {
        assert_eq!(part.parent_span_id, root.span_id, "{part:?}");
        assert_eq!(text(&part.attributes, "keepright.change"), "create /a");
        let mut flushes = named("flush").filter(|(_, flush)| flush.parent_span_id == part.span_id);
        let (flushed, flush) = flushes.next().unwrap();
        assert_eq!(
            (flushed, flush.start_time_unix_nano),
            (server, part.start_time_unix_nano)
        );
        assert!(flush.end_time_unix_nano >= flush.start_time_unix_nano);
    }
    assert_eq!(named("accept").count(), 2);
}

#[test]
fn an_unreachable_collector_is_logged_once_and_does_not_block_requests() {
    let mut server = {
        let mut program = keepright();
        program.env(
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            format!("http://127.0.0.1:{}", free_port()),
        );
        program.env("OTEL_BSP_SCHEDULE_DELAY", "10");
        Server::start_by(program, tempfile::tempdir().unwrap(), "")
    };
    let mut client = server.client();
    for path in ["/a", "/b", "/c"] {
        assert!(client.ask(&create(path, b"")).result.is_ok());
        server.wait_until(|server| server.log().contains("cannot export traces"));
    }
    assert_eq!(server.log().matches("cannot export traces").count(), 1);
}
