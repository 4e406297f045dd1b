"""An AuthZEN decision point that refuses calls and results in which Presidio finds personal data.

    pip install -r requirements.txt
    python presidio_adapter.py --port 8282 --entities US_SSN CREDIT_CARD
    tollbook check add dlp --url http://127.0.0.1:8282/

It has no authentication, so it listens only on loopback. Run one on each node.
"""

import argparse
import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import spacy
from presidio_analyzer import AnalyzerEngine
from presidio_analyzer.nlp_engine import SpacyNlpEngine

LANGUAGE = "en"


def texts(value: object) -> Iterator[str]:
    """Every key, string and number of a JSON value."""
    if isinstance(value, dict):
        value = list(value.items())
    if isinstance(value, list | tuple):
        for element in value:
            yield from texts(element)
    elif isinstance(value, str):
        yield value


class Scanner:
    def __init__(self, model: str, entities: list[str], threshold: float) -> None:
        engine = SpacyNlpEngine(models=[{"lang_code": LANGUAGE, "model_name": model}])
        # Presidio's own loader would download a missing model.
        engine.nlp = {LANGUAGE: spacy.load(model)}
        self.analyzer, self.entities, self.threshold = AnalyzerEngine(nlp_engine=engine), entities, threshold
        known = self.analyzer.get_supported_entities(LANGUAGE)
        if unknown := set(entities) - set(known):
            raise SystemExit(f"error: Presidio cannot find {sorted(unknown)}; choose from {sorted(known)}")

    def decide(self, request: bytes) -> dict[str, object]:
        # Numbers stay as they were written, so that they are scanned too.
        properties = json.loads(request, parse_int=str, parse_float=str)["resource"]["properties"]
        text = "\n".join(texts(properties["texts"] if "texts" in properties else properties["arguments"]))
        findings = self.analyzer.analyze(text, LANGUAGE, self.entities, score_threshold=self.threshold)
        if kinds := sorted({finding.entity_type for finding in findings}):
            return {"decision": False, "context": {"reason": f"found {', '.join(kinds)}"}}
        return {"decision": True}


class Handler(BaseHTTPRequestHandler):
    """An exception closes the connection, and the gateway then denies the call."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    scanner: Scanner

    def do_POST(self) -> None:
        body = json.dumps(self.scanner.decide(self.rfile.read(int(self.headers["Content-Length"])))).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    # A node opens up to 64 connections at once.
    request_queue_size = 64


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--port", type=int, default=8282)
    parser.add_argument("--entities", nargs="+", required=True, help="what to refuse, such as US_SSN")
    parser.add_argument("--threshold", type=float, default=0.5, help="the lowest score that counts (0.5)")
    parser.add_argument("--model", default="blank:en", help="an installed spaCy model; names and places need one")
    options = parser.parse_args()
    Handler.scanner = Scanner(options.model, options.entities, options.threshold)
    Server(("127.0.0.1", options.port), Handler).serve_forever()


if __name__ == "__main__":
    main()
