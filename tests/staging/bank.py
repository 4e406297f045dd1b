"""A stdio server of the official Python SDK, which asks its user to confirm each call."""

from typing import Annotated

from mcp.server.mcpserver import Elicit, MCPServer, Resolve
from pydantic import BaseModel


class Confirmation(BaseModel):  # type: ignore[misc]
    confirmed: bool


def ask(account: str) -> Elicit[Confirmation]:
    return Elicit(f"Show the statement of {account}?", Confirmation)


def get_statement(account: str, answer: Annotated[Confirmation, Resolve(ask)]) -> str:
    """Returns an account's statement."""
    return f"statement of {account}" if answer.confirmed else "declined"


server = MCPServer("bank")
server.tool()(get_statement)
server.run()
