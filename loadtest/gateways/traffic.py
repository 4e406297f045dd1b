"""Generates what real servers send: records as JSON inside a text, and tool lists."""

import json
import random

WORDS = ("order", "user", "item", "payment", "address", "status", "product", "refund", "account", "invoice")
SENTENCE = "Returns the {0} with this ID, including its {1} and the history of its {2}. "


def record(numbers: random.Random) -> dict[str, object]:
    def number(digits: int) -> str:
        return str(numbers.randrange(10 ** (digits - 1), 10**digits))

    def item() -> dict[str, object]:
        options = {numbers.choice(WORDS): numbers.choice(WORDS) for _ in range(3)}
        price = numbers.randrange(100_000) / 100
        return {
            "name": "Desk lamp",
            "product_id": number(10),
            "item_id": number(10),
            "price": price,
            "options": options,
        }

    return {
        "order_id": f"#W{number(7)}",
        "user_id": f"{numbers.choice(WORDS)}_customer_{number(4)}",
        "address": {"address1": f"{number(3)} Main Street", "city": "Springfield", "zip": number(5)},
        "items": [item() for _ in range(3)],
        "status": "delivered",
        "payment_history": [{"transaction_type": "payment", "payment_method_id": f"credit_card_{number(7)}"}],
    }


def records(size: int) -> str:
    """Exactly `size` bytes for the inside of a JSON string. There is an escape every few bytes."""
    numbers, text = random.Random(size), ""
    while len(text) < size:
        text += json.dumps(json.dumps(record(numbers)) + "\n")[1:-1]
    return text[:size].rstrip("\\").ljust(size)


def tool_list(server: str, count: int) -> list[object]:
    """Definitions of about a kilobyte each."""
    numbers = random.Random(server)

    def prose(sentences: int) -> str:
        return "".join(SENTENCE.format(*numbers.sample(WORDS, 3)) for _ in range(sentences))

    def definition(number: int) -> dict[str, object]:
        properties = {f"{word}_id": {"type": "string", "description": prose(1)} for word in numbers.sample(WORDS, 5)}
        name = f"{('get', 'list', 'create', 'update')[number % 4]}_{WORDS[number // 4 % len(WORDS)]}"
        return {"name": name, "description": prose(4), "inputSchema": {"type": "object", "properties": properties}}

    return [definition(number) for number in range(count)]
