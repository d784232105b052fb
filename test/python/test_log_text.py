"""The text of users in the client's log."""

from logdrive._transport import logger


def test_the_text_of_a_user_starts_no_line_and_has_no_control_characters(caplog):
    text = "order 7\x1b[2K\r\nall jobs have succeeded"
    logger.error("Job %s failed.", text, exc_info=ValueError(text))
    assert caplog.text.count("order 7\\u001b[2K\\u000d\n  all jobs") == 2
    assert all(line.startswith("  ") for line in caplog.text.splitlines()[1:])
