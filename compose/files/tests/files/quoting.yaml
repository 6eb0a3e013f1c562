services:
  'odd':
    image: "example/odd"
    entrypoint: ["/bin/sh", '-c']
    command: 'echo "it''s" "$$HOME" a\ b'
    environment:
      - 'QUOTED="value"'
      - EQUALS=a=b=c
      - "SPACES=  two  "
      - UNICODE=grüße
      - PATTERN=^[a-z]+$$
    labels:
      plain: yes
      number: 0x1F
      octal: 0755
      float: 1.10
      empty:
      exponent: 1e3
