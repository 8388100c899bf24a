// The driver of samuel/go-zookeeper. ../test_refusals.py describes its interface.
package main

import (
	"fmt"
	"os"
	"path"
	"time"

	"github.com/samuel/go-zookeeper/zk"
)

var open = zk.WorldACL(zk.PermAll)

func call(client *zk.Conn, name, refused string) (err error) {
	switch name {
	case "create":
		_, err = client.Create(refused+"/a", nil, 0, open)
	case "set":
		_, err = client.Set(refused, nil, -1)
	case "watch":
		_, _, _, err = client.ExistsW(refused)
	case "multi":
		check := &zk.CheckVersionRequest{Path: refused, Version: -1}
		_, err = client.Multi(check, &zk.SetDataRequest{Path: refused, Version: -1})
	case "Lock":
		err = zk.NewLock(client, refused, open).Lock()
	}
	return err
}

func main() {
	for _, root := range os.Args[1:] {
		client, _, err := zk.Connect([]string{os.Getenv("HOSTS")}, 20*time.Second)
		if err == nil {
			_, err = client.Create(root+"/held", nil, zk.FlagEphemeral, open)
		}
		if err != nil {
			panic(err)
		}
		outcome, session := "silent", "lost"
		if call(client, path.Base(root), root+"/refused") != nil {
			outcome = "error"
		}
		if exists, _, err := client.Exists(root + "/held"); exists && err == nil {
			session = "kept"
		}
		fmt.Println("=", root, outcome, session)
		client.Close()
	}
}
